/** The resource limits of this process (`ulimit`). They are read once, because a report waits for every thread. */
import * as z from 'zod';

const report = z.object({
  userLimits: z.object({
    virtual_memory_bytes: z.object({ soft: z.unknown() }),
    open_files: z.object({ soft: z.unknown() }),
  }),
});

let found: ReturnType<typeof report.safeParse> | undefined;

/** Null if Node.js does not report them. */
function userLimits() {
  found ??= report.safeParse(process.report.getReport());
  return found.success ? found.data.userLimits : null;
}

/** Whether the address space is limited (`ulimit -v`). */
export function isAddressSpaceLimited(): boolean {
  const limits = userLimits();
  return limits !== null && limits.virtual_memory_bytes.soft !== 'unlimited';
}

/** How many files and connections may be open at once (`ulimit -n`). */
export function maxDescriptors(): number {
  const soft = userLimits()?.open_files.soft;
  return typeof soft === 'number' ? soft : Infinity;
}
