/** Notices when our own code reads the real time or sets a real timer. Libraries and Node.js itself may. */
import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers/promises';
import { getCallSites } from 'node:util';

const ROOT = new URL('../..', import.meta.url).href;
const ADVICE =
  'Pass it a FakeClock. If the test needs a process, name its file *.solo.test.ts or *.system.test.ts.';

/** Returns a function that throws if there were such calls since it last ran. */
export function watchRealTime(): () => void {
  const calls = new Set<string>();
  const note = (name: string) => {
    // The first two frames are in this file. With the system's clock, the code that has used it is more telling.
    const sites = getCallSites(4, { sourceMap: false }).slice(2);
    const site = sites.find(({ scriptName }) => !scriptName.endsWith('/clock.ts'));
    if (!site?.scriptName.startsWith(ROOT) || site.scriptName.includes('/node_modules/')) return;
    calls.add(`${name} in ${site.scriptName.slice(ROOT.length)}:${site.lineNumber}`);
  };
  const watch = (owner: object, name: string, label = name) => {
    const watched = new Proxy(Reflect.get(owner, name), {
      apply(target, self, args) {
        note(label);
        return Reflect.apply(target, self, args);
      },
    });
    Reflect.set(owner, name, watched);
  };
  watch(globalThis, 'setTimeout');
  watch(globalThis, 'setInterval');
  watch(timers, 'setTimeout');
  watch(AbortSignal, 'timeout', 'AbortSignal.timeout');
  watch(performance, 'now', 'performance.now');
  watch(Date, 'now', 'Date.now');
  globalThis.Date = new Proxy(Date, {
    construct(target, args, newTarget) {
      if (args.length === 0) note('new Date');
      return Reflect.construct(target, args, newTarget);
    },
  });
  syncBuiltinESMExports();
  return () => {
    const found = [...calls];
    calls.clear();
    if (found.length > 0)
      throw new Error(`A test without a process has used real time. ${ADVICE}\n${found.join('\n')}`);
  };
}
