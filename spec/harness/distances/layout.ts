/** The round trips in milliseconds between nodes 1–2, 1–3 and 2–3. */
export type Layout = readonly [number, number, number];

export const NODES = [1, 2, 3] as const;

export function roundTrip(layout: Layout, a: number, b: number): number {
  return a === b ? 0 : (layout[a + b - 3] as number);
}

/** The distinct layouts that result from giving the same three places their addresses in every order. */
export function orders([a, b, c]: Layout): Layout[] {
  const all: Layout[] = [
    [a, b, c],
    [a, c, b],
    [b, a, c],
    [b, c, a],
    [c, a, b],
    [c, b, a],
  ];
  return [...new Map(all.map((layout) => [layout.join(), layout])).values()];
}

/** The least time that a write takes at each node: a round trip to the leader, and the leader's to its nearest peer. */
export function minimums(layout: Layout, leader: number): number[] {
  const trips = NODES.map((node) => roundTrip(layout, node, leader));
  const majority = trips.toSorted((a, b) => a - b)[1] as number;
  return trips.map((trip) => trip + majority);
}

/** The nodes under whose lead the mean write is fastest. */
export function bestLeaders(layout: Layout): number[] {
  const total = (leader: number) => minimums(layout, leader).reduce((sum, ms) => sum + ms);
  const best = Math.min(...NODES.map(total));
  return NODES.filter((leader) => total(leader) === best);
}
