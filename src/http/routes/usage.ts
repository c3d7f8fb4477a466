/** Reports usage by calendar period, for one counter or for a prefix. */
import { partsOf } from '../../counter/calendar.ts';
import type { UsagePeriod } from '../../counter/usage.ts';

export function periodJson({ calendar, start, end, used, held, isOpen, isFinal }: UsagePeriod) {
  const { unit, zone } = partsOf(calendar);
  return {
    unit,
    zone,
    start: new Date(start).toISOString(),
    end: new Date(end).toISOString(),
    used: `${used}`,
    held: `${held}`,
    open: isOpen,
    final: isFinal,
  };
}
