/** The exact bytes of what counters store and send. Peers of other releases and old records depend on them. */
import test from 'ava';
import { ByteReader } from '../../../src/base/bytes.ts';
import { UNLIMITED } from '../../../src/base/limits.ts';
import { NO_EXPIRY } from '../../../src/counter/accounts/credits.ts';
import { EMPTY_LEDGER } from '../../../src/counter/accounts/ledger.ts';
import { type Content, decodeContent, encodeContent } from '../../../src/counter/entries/entry.ts';
import { type Bounds, withTerms } from '../../../src/counter/limits/bounds.ts';
import type { Meter } from '../../../src/counter/limits/meters.ts';
import { type AnyOperation, decodeOperation, encodeOperation } from '../../../src/counter/operation.ts';
import { decodeResult, encodeResult, rejected, succeeded, withReport } from '../../../src/counter/result.ts';
import { NOTHING, type Value } from '../../../src/counter/value.ts';
import { written } from './written.ts';

const [DAY, calendar] = [86_400_000, 'day/1/UTC'];

const window: Meter = {
  type: 'calendar',
  id: calendar,
  from: 0,
  ends: DAY,
  used: 90n,
  count: 0n,
  overflow: 0n,
  tag: 0,
};
const closed: Meter = { ...window, history: { periods: 3, status: 'ended' }, ledger: EMPTY_LEDGER };
const open: Meter = { ...closed, from: DAY, ends: 2 * DAY, tag: 7, history: { periods: 3, status: 'open' } };
const group = {
  tag: 8,
  ends: 2 * DAY,
  count: 1,
  up: 5n,
  down: 0n,
  metered: [{ tag: 7, isPrepaid: false, amount: 5n }],
};
const value: Value = {
  total: 180n,
  exists: true,
  ttl: null,
  meters: [window, closed, open],
  holds: { generation: 0, groups: [group] },
};

const free = { plan: 'free', included: 90n, credited: 0n, over: 0n };
const pro = { plan: 'pro', included: 10n, credited: 20n, over: -30n };
const account: Value = {
  ...value,
  meters: [
    { ...window, isPlanned: true },
    { ...closed, ledger: { overage: undefined, allowance: 100n, waived: 0n, lines: [free] } },
    { ...open, ledger: { overage: 50n, allowance: UNLIMITED, waived: 0n, lines: [free, pro] } },
  ],
  account: {
    grants: [
      { tag: 1, expires: DAY, amount: 40n, used: 20n, revoked: 5n, taken: 5n },
      { tag: 2, expires: NO_EXPIRY, amount: 50n, used: 0n, revoked: 0n, taken: null },
    ],
    runs: [
      { plan: 'free', payer: 'included', grant: 0, amount: 90n },
      { plan: 'pro', payer: 'credited', grant: 1, amount: 20n },
    ],
    forgottenUntil: 0,
  },
};

const limit = { type: 'calendar', max: 100n, calendar, ends: [DAY, 2 * DAY], history: 3, start: 0 } as const;
const bounds: Bounds = { min: null, max: 500n, limits: [limit], expiry: { type: 'never' }, mode: 'soft' };
const billing = { plan: 'pro', unit: 'day', history: 3, overage: 50n, lowBalance: 9n } as const;
const currentPlan = withTerms(bounds, { isBlocked: true, hasMax: true, billing });

const add = { type: 'add', amount: 5n, saturates: false, only: [], times: 1, ...bounds } as const;
const commit = { type: 'commit-hold', amount: 5n, force: true } as const;
const hold = {
  type: 'hold',
  digest: null,
  status: 'held',
  amount: 5n,
  committed: 0n,
  bounds,
  ends: DAY,
  generation: 0,
  group: 8,
  meters: [7],
  hasRejectedCommit: false,
} as const;
const grant = { amount: 40n, expires: DAY, taken: 15n };
const author = { token: 'ann', note: null };

function format<T>(encode: (one: T) => Buffer, decode: (bytes: Buffer) => T) {
  return (what: string, one: T, hex: string) =>
    test(`the bytes of ${what}`, (t) => {
      t.is(encode(one).toString('hex'), hex);
      t.deepEqual(decode(Buffer.from(hex, 'hex')), one);
    });
}

const result = format(
  (one: ReturnType<typeof decodeResult>) => written((to) => encodeResult(to, one)),
  (bytes) => decodeResult(new ByteReader(bytes)),
);
const operation = format(
  (one: AnyOperation) => written((to) => encodeOperation(to, one)),
  (bytes) => decodeOperation(new ByteReader(bytes)),
);
const entry = format(
  (one: Content) => Buffer.from(encodeContent(one), 'latin1'),
  (bytes) => decodeContent(bytes.toString('latin1')),
);

result(
  'a value with history and holds',
  succeeded(NOTHING, value),
  '04e8023302096461792f312f5554430080b89929b4010c096461792f312f5554430200ffb79929b401000f07ffb79929b4010000000880f0b252010a0001020a',
);
operation(
  'an addition with history',
  add,
  '00010a010001e8070603c801096461792f312f55544380b8992980f0b252020001010000',
);
operation('a commit', commit, '08010a01');
operation('a delete', { type: 'delete' }, '0300');
entry('a hold', hold, '010a000001e8070603c801096461792f312f55544380b8992980f0b252020001010080b8992900080107');

result(
  'a value with lines and credits',
  rejected('blocked', account),
  'e501e802b3800414096461792f312f5554430080b89929b4010c096461792f312f5554430200ffb79929b40104ca01000004667265650f07ffb79929b401096600000001010370726f142805001e00000880f0b252010a0001020a00020181b8992950280a0c020064000000020000b40103012800',
);
result('the result of a grant', withReport(succeeded(NOTHING, NOTHING), grant), '0a5080b89929011e040000');
operation(
  'an addition with terms',
  { ...add, ...currentPlan },
  '00010a010001e8070603c801096461792f312f55544380b8992980f0b25202000111000b0370726f02661200',
);
operation(
  'a commit with the current plan',
  { ...commit, currentPlan },
  '48010a010001e8070603c801096461792f312f55544380b8992980f0b25202000111000b0370726f026612',
);
operation('a grant', { type: 'grant', id: 'a', amount: 40n, expires: DAY }, '1301615081b89929');
operation(
  'a grant until the end of the period',
  { type: 'grant', id: 'a', amount: 40n, expires: 'period-end' },
  '1301615000',
);
operation('a revocation', { type: 'revoke', id: 'a', total: UNLIMITED, author }, '94010161000103616e6e00');
operation('an erase', { type: 'erase' }, '12');
entry(
  'a hold with terms',
  { ...hold, bounds: currentPlan, admittedAt: 9 },
  '81040a000001e8070603c801096461792f312f55544380b8992980f0b25202000111000b0370726f02661280b899290008010709',
);
entry(
  "a grant's entry",
  { type: 'grant', ...grant, id: 'a', time: 9, tag: 1, revoked: 20n },
  '81085080b89929011e01016109012a',
);

entry(
  'an activity',
  { type: 'activity', time: 9, sequence: 1, ...author, change: '{}' },
  '820809010103616e6e00027b7d',
);
