/**
 * One life of a store that the code of an earlier version writes. The first is long enough for LMDB to take over
 * much of it, and ends in order. The second ends by a kill, and is only in the journal.
 */
const [code = '', directory = '', life = '', membership] = process.argv.slice(2);
const { openLmdbStore } = await import(`${code}/src/store/lmdb-store.ts`);
const { persist, chosen, counterWrite, ...samples } = await import(`${code}/spec/store/samples.ts`);
const isFormat7 = 'backlog' in samples;

type Names = readonly (readonly [counter: string, sequence: number | null])[];

function write(names: readonly string[], slot: number, pending: Names, peers: object) {
  const change = (at: number) => slot * 100 + at;
  const counters = names.map((name, at) =>
    counterWrite(name, chosen(slot), change(at), slot === 1 ? 0 : change(at) - 100),
  );
  const nodes = ['10.0.0.1', '10.0.0.2', '10.0.0.3:7778'];
  const self = '10.0.0.2';
  if (isFormat7) {
    const backlogs = pending.map(([counter, sequence]) => ({
      counter,
      backlog: sequence === null ? null : samples.backlog(sequence),
    }));
    return { counters, backlogs, membership: { actors: nodes, self, peers } };
  }
  const allPending = pending.map(([counter, sequence]) => ({
    counter,
    pending: sequence === null ? null : samples.pending(sequence),
  }));
  // From format 9 on, the test gives the membership.
  return {
    counters,
    allPending,
    membership: { ...JSON.parse(membership ?? JSON.stringify({ nodes, self })), peers },
  };
}

const store = await openLmdbStore({ directory, durability: 'process', journalBytes: 4_096 });
const peer = { identity: 'a store', ...(isFormat7 ? {} : { incarnation: 3, boot: 'a process' }) };
if (life === '1') {
  const names = Array.from({ length: 50 }, (_, at) => `c${at}`);
  for (let slot = 1; slot <= 4; slot += 1) {
    const pending: Names = [
      ['c1', slot],
      ['c2', slot],
      ['alone', slot],
    ];
    await persist(store, write(names, slot, pending, { '10.0.0.1': { ...peer, since: slot } }));
  }
  await store.close();
} else {
  const pending: Names = [
    ['c1', null],
    ['c2', 5],
  ];
  await persist(store, write(['c0', 'c1'], 5, pending, { '10.0.0.1': { ...peer, since: 5 } }));
  process.kill(process.pid, 'SIGKILL');
}
