/** Whatever a request leaves in V8's old generation brings the next full collection closer, which stalls a small node. */
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { v8Flags } from '../../../src/base/runtime/node-command.ts';
import { startOf } from '../../../src/consensus/paxos/ballot.ts';
import { NameMap } from '../../../src/consensus/store/tables/name-map.ts';
import { Watchdog } from '../../../src/consensus/store/watchdog.ts';
import { UNBOUNDED } from '../../../src/counter/limits/bounds.ts';
import { slotToken } from '../../../src/service/api/slot.ts';
import { Activity } from '../../../src/service/statistics/activity.ts';
import { FakeClock } from '../../fake-clock.ts';

for (const flag of ['--expose-gc', ...v8Flags(2)]) setFlagsFromString(flag);
const collect: NodeJS.GCFunction = runInNewContext('gc');

const REQUESTS = 50_000;
/** About as many as fit in a node's young generation. */
const PER_SCAVENGE = 500;
/** Half of the smallest string. */
const MAX_BYTES = 12;

const oldBytes = () =>
  getHeapSpaceStatistics().find((space) => space.space_name === 'old_space')?.space_used_size ?? 0;

async function bytesPerRequest(request: (id: number) => unknown): Promise<number> {
  let grown = 0;
  // The first half compiles the code and fills the caches.
  for (let id = 0; id < 2 * REQUESTS;) {
    const before = oldBytes();
    for (const end = id + PER_SCAVENGE; id < end; id += 1) await request(id);
    collect({ type: 'minor' });
    if (id > REQUESTS) grown += Math.max(0, oldBytes() - before);
  }
  return grown / REQUESTS;
}

const activity = new Activity();
const names = new NameMap<number>();
const watchdog = new Watchdog(600_000, new FakeClock(), () => new Error());

for (const [what, request] of Object.entries<(id: number) => unknown>({
  "a write's statistics": (id) => activity.record(id.toFixed(), 1, 0, { ...UNBOUNDED, max: BigInt(id) }),
  // Node.js 26.10 keeps the string of a number in the old generation, unless it comes from `toFixed`.
  'a slot token': (slot) => slotToken({ ballot: startOf(1), slot }),
  'a guarded flush': () => watchdog.guard(Promise.resolve()).then(() => {}),
  'a name that comes and goes': (id) => [names.set(id.toFixed(), id), names.delete(id.toFixed())],
}))
  test(`next to nothing of ${what} reaches the old generation`, async (t) => {
    const bytes = await bytesPerRequest(request);
    t.log(`${bytes} bytes`);
    t.true(bytes < MAX_BYTES);
  });
