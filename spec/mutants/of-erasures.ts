import type { TestedMutant } from './mutant.ts';

const [SWEEP, SWEEPER_TEST] = ['counter/ops/sweep.ts', 'service/api/sweeper.slow.test.ts'];
const [UNDONE, IMPORT_TEST] = ['counter/entries/undone.ts', 'app/cli/bring-back.slow.test.ts'];

export const SWEEP_MUTANTS: readonly TestedMutant[] = [
  {
    name: 'a sweep forgets the IDs of erased grants at once',
    breaks: 'Sweeping, 2',
    file: SWEEP,
    from: '? time + ACTIVITY_RETENTION_MS : Infinity',
    to: '? time : Infinity',
    test: [SWEEPER_TEST, 'an erased name leaves every store'],
  },
  {
    name: 'a sweep leaves the empty history entry',
    breaks: 'Sweeping, 2',
    file: 'service/api/sweeper.ts',
    from: 'ids.push(HISTORY_ID, id)',
    to: 'ids.push(id)',
    test: [SWEEPER_TEST, 'an erased name leaves every store'],
  },
  {
    name: 'a sweep removes a history entry that is in use',
    breaks: 'Sweeping, 2',
    file: SWEEP,
    from: "?.encoded === '' ?",
    to: ' ?',
    test: [SWEEPER_TEST, 'a sweep spares'],
  },
  {
    name: 'a sweep covers the grants that came after the erase',
    breaks: 'Sweeping, 2',
    file: SWEEP,
    from: ' && grantedAt <= time',
    to: '',
    test: [SWEEPER_TEST, 'a sweep spares'],
  },
  {
    name: 'a node does not search its store for erases',
    breaks: 'Sweeping, 1',
    file: 'service/api/sweeper.ts',
    from: "#searched: string | null = '';",
    to: '#searched: string | null = null;',
    test: [SWEEPER_TEST, 'nodes that start on a store'],
  },
  {
    name: 'a swept row is purged before every node has it',
    breaks: 'Sweeping, 4',
    file: 'service/api/sweeper.ts',
    from: '!mayBeSwept ||',
    to: 'true ||',
    test: [SWEEPER_TEST, 'nodes that start on a store'],
  },
];

export const IMPORT_MUTANTS: readonly TestedMutant[] = [
  {
    name: 'an import undoes the entries that its backup has',
    breaks: 'Undone entries, 1',
    file: UNDONE,
    from: 'after < time && ',
    to: '',
    test: [IMPORT_TEST, 'the keys of an ordinary counter'],
  },
  {
    name: 'a bring-back undoes the entries that came after the erase',
    breaks: 'Undone entries, 1',
    file: UNDONE,
    from: 'time < before && ',
    to: '',
    test: [IMPORT_TEST, 'a customer who has kept calling'],
  },
  {
    name: 'a span applies after the clocks were set back into it',
    breaks: 'Undone entries, 3',
    file: UNDONE,
    from: ' && before <= now',
    to: '',
    test: [IMPORT_TEST, 'a key is safe to retry'],
  },
  {
    name: 'the import of a later backup keeps the earlier span',
    breaks: 'Undone entries, 3',
    file: UNDONE,
    from: 'one.before <= after ||',
    to: 'true ||',
    test: [IMPORT_TEST, 'the keys of an ordinary counter'],
  },
  {
    name: 'a grant that is brought back keeps its shortened expiry',
    breaks: 'Sweeping, 5',
    file: 'counter/ops/restore-entry.ts',
    from: " || current.type === 'grant'",
    to: '',
    test: [IMPORT_TEST, 'what came after the backup counts once when it is sent again, after an erase and'],
  },
  {
    name: 'a customer is merged twice',
    breaks: 'Bringing back a customer, 1',
    file: 'service/backup/live-import.ts',
    from: 'erasedAt > (latest?.before ?? 0)',
    to: 'true',
    test: [IMPORT_TEST, 'a bring-back that stops'],
  },
  {
    name: 'the newer usage keeps a second allowance',
    breaks: 'Bringing back a customer, 3',
    file: 'counter/accounts/merge.ts',
    from: 'withoutInterimUsage(newer, recharge)',
    to: 'withoutInterimUsage(newer, null)',
    test: [IMPORT_TEST, 'after a bring-back and a redelivery'],
  },
];
