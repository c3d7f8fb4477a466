import { eventually } from './processes.ts';

/** Reads a node's metrics, and returns a lookup of those without labels. */
export async function metricsAt(url: string): Promise<(name: string) => number | undefined> {
  const text = await (await fetch(`${url}/metrics`)).text();
  return (name) => {
    const [, value] = new RegExp(`^${name} (\\S+)$`, 'm').exec(text) ?? [];
    return value === undefined ? undefined : Number(value);
  };
}

/** The counter that `leaderAmong` creates. */
export const ELECT = 'elect';

/** Waits for a single leader and returns its index. Returns null for a version that has a leader per counter. */
export async function leaderAmong(urls: readonly string[]): Promise<number | null> {
  const { index } = await eventually('exactly one node leads', async () => {
    const flags = await Promise.all(urls.map(async (url) => (await metricsAt(url))('quorate_is_leader')));
    if (flags.includes(undefined)) return { index: null };
    // A cluster elects its first leader only once it has been written to.
    if (!flags.includes(1))
      await (await fetch(`${urls[0]}/counter/${ELECT}`, { method: 'POST', body: '0' })).text();
    return flags.filter((flag) => flag === 1).length === 1 ? { index: flags.indexOf(1) } : null;
  });
  return index;
}
