import test from 'ava';
import { SystemLookup } from '../../../src/base/net/system-lookup.ts';
import { FakeClock } from '../../fake-clock.ts';

for (const command of ['/nonexistent', 'false']) {
  test(`names still resolve if the lookup process cannot start (${command})`, async (t) => {
    const logged: string[] = [];
    const system = new SystemLookup(
      (_, event) => void logged.push(event),
      new FakeClock(),
      () => [command],
    );
    for (let time = 0; time < 2; time += 1) t.truthy((await system.lookup('localhost')).found?.length);
    t.deepEqual(logged, ['dns process failed']);
  });
}
