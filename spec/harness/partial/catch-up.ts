/** Compares the bytes of the same catch-up over a wide link and a narrow one. */
import { setTimeout as pause } from 'node:timers/promises';
import type { Deployment } from '../deployment.ts';
import type { Instance } from '../instance.ts';
import { rolesIn } from './trial.ts';

/** A catch-up of this many counters takes about 2.7 MB. */
const COUNTERS = 20_000;
/** With long names, a page takes about a second on the narrow link, so a timer that resends too early shows. */
const NAME_LENGTH = 100;
const BATCH = 1_000;
const NARROW_KBITS = 2_000;
const MAX_RATIO = 1.3;
const TIMEOUT_MS = 45_000;
const POLL_MS = 500;
/** Heartbeats and polling take fewer bytes than this between two polls. */
const IDLE_BYTES = 20_000;

interface Transfer {
  readonly bytes: number;
  /** From the start of the process until it had every counter. Null if it timed out. */
  readonly seconds: number | null;
}

export async function compareCatchUps(
  deployment: Deployment,
): Promise<{ isPassed: boolean; summary: string }> {
  const {
    leader,
    followers: [follower],
  } = await rolesIn(deployment);
  await fallBehind(follower, leader);
  const wide = await catchUp(deployment, follower, COUNTERS);
  await fallBehind(follower, leader);
  await deployment.network.throttleIngress(follower.id, NARROW_KBITS);
  const narrow = await catchUp(deployment, follower, 2 * COUNTERS);
  const ratio = narrow.bytes / wide.bytes;
  return {
    isPassed: wide.seconds !== null && narrow.seconds !== null && ratio <= MAX_RATIO,
    summary: `wide link: ${describe(wide)}; ${NARROW_KBITS / 1_000} Mbit/s: ${describe(narrow)}; ${ratio.toFixed(2)} times the bytes, limit ${MAX_RATIO}`,
  };
}

/** Stops the follower, and adds 1 to every counter. */
async function fallBehind(follower: Instance, leader: Instance): Promise<void> {
  await follower.stop('SIGTERM');
  for (let first = 0; first < COUNTERS; first += BATCH) {
    const lines = Array.from(
      { length: BATCH },
      (_, index) => `${String(first + index).padEnd(NAME_LENGTH, 'x')} 1\n`,
    );
    const { status, body } = await leader.request('/counters', lines.join(''));
    if (status !== 200) throw new Error(`a batch got ${status}: ${body}`);
  }
}

async function catchUp({ network }: Deployment, node: Instance, sum: number): Promise<Transfer> {
  const before = await network.receivedBytes(node.id);
  const began = performance.now();
  let seconds: number | null = null;
  let bytes = 0;
  node.launch();
  while (performance.now() - began < TIMEOUT_MS) {
    await pause(POLL_MS);
    const previous = bytes;
    bytes = (await network.receivedBytes(node.id)) - before;
    if (seconds === null) {
      const { status, body } = await node.request('/counters?sum');
      if (status === 200 && Number(body) === sum) seconds = (performance.now() - began) / 1_000;
    }
    // Duplicate pages count too, even if they arrive after the node has caught up.
    else if (bytes - previous < IDLE_BYTES) break;
  }
  return { bytes, seconds };
}

function describe({ bytes, seconds }: Transfer): string {
  const time = seconds === null ? `and unfinished after ${TIMEOUT_MS / 1_000}` : `in ${seconds.toFixed(1)}`;
  return `${(bytes / 1e6).toFixed(2)} MB ${time} s`;
}
