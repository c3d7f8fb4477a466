import { compareNames } from '../../consensus/register/name-order.ts';
import { ERASED_ID } from '../../counter/entries/activity.ts';
import type { EntryRecord } from '../../service/backup/records.ts';
import { neverErased } from '../../service/backup/undo-erase.ts';

/**
 * Finds out, for each customer with activity, when the backup last saw them erased. A later erase in the cluster would keep
 * hiding the activity that the import brings back.
 */
export class Erasures {
  /** By name. Entries sort by name plus ID, so those of other counters can come between a counter's activity and its erase. */
  readonly #open = new Map<string, EntryRecord>();

  /** Call this for the entries of restored counters, in the order of the file. */
  add(record: EntryRecord): void {
    const { name, id, activity } = record;
    if (activity !== undefined) this.#open.set(name, id === ERASED_ID ? record : neverErased(name));
  }

  /** Removes and returns the erases that no record after `last` can replace. At the end of the file, omit it. */
  take(last?: EntryRecord): EntryRecord[] {
    const taken = [...this.#open.values()].filter(
      ({ name, id }) => last === undefined || compareNames(name + id, last.name + last.id) <= 0,
    );
    for (const { name } of taken) this.#open.delete(name);
    return taken;
  }
}
