import { writeFile } from 'node:fs/promises';
import { eventually, NodeProcess } from '../../testbed/cluster/processes.ts';

const PRELOAD = new URL('../../examples/saas/clock.mjs', import.meta.url).href;

/** Makes all nodes that this process starts from now on take the time from `file`, starting at `time`. */
export async function useClock(file: string, time: string): Promise<void> {
  process.env.CLOCK_FILE = file;
  if (!NodeProcess.nodeFlags.includes(PRELOAD))
    NodeProcess.nodeFlags = [...NodeProcess.nodeFlags, '--import', PRELOAD];
  await writeFile(file, time);
}

/** Sets that clock, and waits until cluster time has followed on every node. */
export async function travelTo(file: string, time: string, nodes: readonly NodeProcess[]): Promise<void> {
  await writeFile(file, time);
  const ended = [62_000, 61_000].map((ago) => new Date(Date.parse(time) - ago).toISOString()).join('..');
  for (const node of nodes)
    await eventually(`node ${node.id} reaches ${time}`, async () =>
      [200, 404].includes((await node.request('GET', `/usage?prefix=none&ended=${ended}`)).status)
        ? true
        : null,
    );
}
