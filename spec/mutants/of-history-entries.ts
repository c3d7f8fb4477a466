import { inSimulation, type TestedMutant } from './mutant.ts';

const FILE = 'counter/state/history-entry.ts';
const TEST = 'counter/history-entry.test.ts';

export const HISTORY_ENTRY_MUTANTS = inSimulation('usage', [
  {
    name: 'a state is read with an older history entry',
    breaks: 'The history entry, 2',
    file: FILE,
    from: 'content?.version === sealed.version',
    to: 'content && content.version <= sealed.version',
  },
  {
    name: 'a state is read with a newer history entry',
    breaks: 'The history entry, 2',
    file: FILE,
    from: 'content?.version === sealed.version',
    to: 'content && content.version >= sealed.version',
  },
  {
    name: 'a missing history entry counts as empty',
    breaks: 'The history entry, 3',
    file: FILE,
    from: 'sealed.expiresAt <= horizon ?',
    to: 'entry === null || sealed.expiresAt <= horizon ?',
  },
  {
    name: 'the history entry of a counter that never expires is purged',
    breaks: 'The history entry, 3',
    file: FILE,
    from: '(deadAt ?? Infinity) + HISTORY_MARGIN_MS',
    to: '(deadAt ?? now) + HISTORY_MARGIN_MS',
  },
  {
    name: 'a changed history entry keeps its version',
    breaks: 'The history entry, 2',
    file: FILE,
    from: 'Math.max(Math.floor(now), (before?.version ?? 0) + 1)',
    to: 'before?.version ?? Math.floor(now)',
  },
  {
    name: 'a proposer without the history entry goes on without its periods',
    breaks: 'The history entry, 5',
    file: 'counter/state/state.ts',
    from: 'mustWait ? null :',
    to: 'mustWait ? { ...state, sealed: undefined } :',
  },
  {
    name: 'a local export does not report a missing history entry',
    breaks: 'The history entry, 7',
    file: 'service/backup/export.ts',
    from: 'lackingHistory.delete(name) || compareVotes(state.entries.floor, commitPoint) > 0',
    to: 'false',
  },
]);

export const SCRIPTED_HISTORY_ENTRY_MUTANTS: readonly TestedMutant[] = [
  {
    name: 'a history entry leaves room unused',
    breaks: 'The history entry, 1',
    file: 'counter/state/sealed.ts',
    from: 'writer.length <= maxBytes',
    to: 'writer.length <= maxBytes - 2_000',
    test: [TEST, 'the periods that do not fit'],
  },
  {
    name: 'the version of a history entry follows the clock back',
    breaks: 'The history entry, 2',
    file: FILE,
    from: ', (before?.version ?? 0) + 1)',
    to: ')',
    test: [TEST, 'an erase empties the entry'],
  },
  {
    name: 'the expiry of a history entry decreases',
    breaks: 'The history entry, 3',
    file: FILE,
    from: 'Math.max(current?.expiresAt ?? 0, ',
    to: 'Math.max(',
    test: [TEST, 'an erase empties the entry'],
  },
  {
    name: 'a purged history entry is waited for',
    breaks: 'The history entry, 3',
    file: FILE,
    from: 'sealed.expiresAt <= horizon ?',
    to: 'false ?',
    test: [TEST, 'a customer who has expired needs no row'],
  },
  {
    name: 'a history entry expires before a counter with a long TTL',
    breaks: 'The history entry, 3',
    file: FILE,
    from: '(deadAt ?? Infinity) + HISTORY_MARGIN_MS',
    to: 'deadAt === null ? Infinity : sealed.dueAt + 31 * HISTORY_MARGIN_MS',
    test: ['protocols/http/usage-history.test.ts', 'an idle customer loses no periods'],
  },
  {
    name: 'a counter outlives its history entry until a period ends',
    breaks: 'The history entry, 3',
    file: 'counter/state/state.ts',
    from: 'lasts && ignoresSealed(',
    to: 'ignoresSealed(',
    test: [TEST, 'a command that lets the counter outlive'],
  },
  {
    name: 'an unchanged history entry keeps its expiry',
    breaks: 'The history entry, 3',
    file: FILE,
    from: 'outlasts(current, deadAt)',
    to: 'true',
    test: [TEST, 'a command that lets the counter outlive'],
  },
  {
    name: 'a history entry has no margin',
    breaks: 'The history entry, 3',
    file: FILE,
    from: ' + HISTORY_MARGIN_MS',
    to: '',
    test: [TEST, 'a command that lets the counter outlive'],
  },
  {
    name: 'a new history entry expires before the horizon',
    breaks: 'The history entry, 3',
    file: FILE,
    from: ', stored.horizon + 1)',
    to: ')',
    test: [TEST, 'after the clocks were far ahead'],
  },
  {
    name: 'a proposer writes a history entry without knowing the previous one',
    breaks: 'The history entry, 5',
    file: 'counter/state/state.ts',
    from: 'return hasAllRows(entries, stored) ||',
    to: 'return true ||',
    test: [TEST, 'a proposer that cannot know the previous version'],
  },
];
