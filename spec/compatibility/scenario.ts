/** What each stored backup holds: the requests that its release has served, and what must follow from them after an import. */

/** A request line, its body and its idempotency key or sequence. */
export type Request = readonly [line: string, body?: string, key?: string];

export interface Feature {
  readonly name: string;
  /** The first backup version that has it. */
  readonly since: number;
  /** The last one, if later releases don't accept its requests. */
  readonly until?: number;
  /** Sent in January, so that their period is closed in the backup. */
  readonly earlier?: readonly Request[];
  /** Sent on the day of the backup. */
  readonly requests: readonly Request[];
  /** Sent after the import, each with a pattern for its status and body. */
  readonly checks: readonly (readonly [RegExp, ...Request])[];
}

export const [JANUARY, FEBRUARY] = ['2030-01-15T12:00:00Z', '2030-02-02T12:00:00Z'];

export const POLICIES = `policies:
  api:
    prefix: "api:"
    expire: never
    history: 3
    default: free
    plans: { free: { limit: 10/month }, pro: { limit: 100/month } }
  daily: { prefix: "daily:", expire: never, limit: 5/day }
  orgs:
    prefix: "org:"
    expire: never
    history: 31
    default: prepaid
    plans:
      prepaid: { limit: 0/month }
      trial: { limit: 500/month }
      team: { limit: [5000/day, 10000/month], warn: 80% }
      metered: { limit: unlimited/month }
  seats: { prefix: "seats:", expire: never, max: 3 }
  preview: { prefix: "preview:", expire: never, mode: shadow, limit: 5/day }
`;

/** A UUIDv7 from `FEBRUARY`. */
const UUID = `${Date.parse(FEBRUARY).toString(16).padStart(12, '0').replace(/.{8}/, '$&-')}-7000-8000-000000000000`;
const BOTH = '{"counters":[{"name":"user","amount":2,"limit":"100/1d"},{"name":"org","amount":3}]}';
const JOB = '{"counters":[{"name":"org:prepaid","amount":800},{"name":"member","amount":800}]}';

export const FEATURES: readonly Feature[] = [
  {
    name: 'values',
    since: 2,
    requests: [
      ['POST /counter/plain', '12345678901234567890123'],
      ['PUT /counter/caf%C3%A9', '-5'],
      ['POST /counter/deleted', '1'],
      ['DELETE /counter/deleted'],
    ],
    checks: [
      [/^200 12345678901234567890124$/, 'POST /counter/plain', '1'],
      [/^200 -5$/, 'GET /counter/caf%C3%A9/consistent_value'],
      [/^200 0$/, 'GET /counter/deleted/consistent_value'],
    ],
  },
  {
    name: 'TTLs',
    since: 2,
    requests: [
      ['PUT /counter/session?ttl=1h', '7'],
      ['POST /counter/login?max=3&window=1h', '3'],
      ['POST /counter/idle?expire=1h', '2'],
    ],
    checks: [
      [/"value": ?"7".*"ttlMs": ?3[0-6]\d{5}\b/s, 'GET /counter/session/details'],
      [/"value": ?"2".*"ttlMs": ?3[0-6]\d{5}\b/s, 'GET /counter/idle/details'],
      [/^409 /, 'POST /counter/login?max=3&window=1h', '1'],
    ],
  },
  {
    name: 'limits',
    since: 2,
    requests: [
      ['POST /counter/monthly?limit=10/month&zone=Asia/Tokyo&anchor=15', '6'],
      ['POST /counter/bucket?rate=1/1h&burst=100', '60'],
    ],
    checks: [
      [/^200 4$/, 'GET /counter/monthly/quota?limit=10/month&zone=Asia/Tokyo&anchor=15'],
      [/^200 40$/, 'GET /counter/bucket/quota?rate=1/1h&burst=100'],
    ],
  },
  {
    name: 'idempotency keys',
    since: 2,
    requests: [
      ['POST /counter/orders?limit=10/1d', '4', 'order'],
      ['POST /counter/sequence', '1', `${UUID}/1`],
      ['POST /counter/sequence', '1', `${UUID}/2`],
      ['POST /counters?all', BOTH, 'both'],
    ],
    checks: [
      [/^200 4$/, 'POST /counter/orders?limit=10/1d', '4', 'order'],
      [/^409 4 of 10/, 'POST /counter/orders?limit=10/1d', '7'],
      [/^200 2$/, 'POST /counter/sequence', '1', `${UUID}/2`],
      [/^409 /, 'POST /counter/sequence', '1', `${UUID}/1`],
      [/^200 .*"org","value":"3"/, 'POST /counters?all', BOTH, 'both'],
    ],
  },
  {
    name: 'holds',
    since: 2,
    requests: [
      ['PUT /counter/stock/holds/cart?max=10&ttl=1h', '4'],
      ['PUT /counter/stock/holds/voided?max=10&ttl=1h', '1'],
      ['DELETE /counter/stock/holds/voided'],
      ['PUT /counter/stock/holds/paid?max=10&ttl=1h', '2'],
      ['POST /counter/stock/holds/paid/commit', '1'],
      ['PUT /counter/tokens/holds/job?rate=1/1h&burst=100&ttl=1h', '30'],
    ],
    checks: [
      [/^409 /, 'POST /counter/stock?max=10', '6'],
      [/^409 /, 'POST /counter/stock/holds/voided/commit'],
      [/^200 1$/, 'POST /counter/stock/holds/paid/commit', '1'],
      [/^200 5$/, 'POST /counter/stock/holds/cart/commit'],
      [/^200 20$/, 'POST /counter/tokens/holds/job/commit', '20'],
      [/^200 80$/, 'GET /counter/tokens/quota?rate=1/1h&burst=100'],
    ],
  },
  {
    name: 'resized holds',
    since: 3,
    requests: [
      ['PUT /counter/seats/holds/party?max=10&ttl=1h', '2'],
      ['POST /counter/seats/holds/party/resize?revision=2', '6'],
    ],
    checks: [
      [/^200 .*"id":"party","amount":"6"/, 'GET /counter/seats/holds'],
      [/^409 /, 'POST /counter/seats/holds/party/resize?revision=1', '3'],
      [/^200 6$/, 'POST /counter/seats/holds/party/commit'],
    ],
  },
  {
    name: 'assignments and history',
    since: 3,
    until: 4,
    earlier: [
      ['PUT /counter/api:acme/plan', '{"plan":"pro","zone":"Europe/Berlin"}'],
      ['POST /counter/api:acme', '70'],
      ['POST /counter/metered?limit=unlimited/month&history=2', '8'],
    ],
    requests: [
      ['POST /counter/api:acme', '5'],
      ['PUT /counter/api:acme/holds/job?ttl=1h', '20'],
      ['PUT /counter/api:trial/plan', '{"limit":"50/month","until":"2030-02-10T00:00:00Z"}'],
      ['POST /counter/daily:acme', '2'],
    ],
    checks: [
      [/^200 75$/, 'GET /counter/api:acme/quota'],
      [/^200 95$/, 'POST /counter/api:acme/holds/job/commit'],
      [
        /"pro".*"end":"2030-01-31T23:00:00.000Z","used":"70".*"pro".*"used":"25"/,
        'GET /counter/api:acme/usage',
      ],
      [/"end":"2030-02-01T00:00:00.000Z","used":"8"/, 'GET /counter/metered/usage'],
      [/^200 50$/, 'GET /counter/api:trial/quota'],
      [/"until":"2030-02-10T00:00:00/, 'GET /counter/api:trial/plan'],
      [/^200 3$/, 'GET /counter/daily:acme/quota'],
    ],
  },
  {
    name: 'lines, credits and schedules',
    since: 4,
    until: 4,
    earlier: [
      ['POST /counter/api:hooli', '10'],
      ['PATCH /counter/api:hooli/plan', '{"plan":"pro","overage":50}'],
      ['PUT /counter/api:hooli/credits/spent', '{"amount":20}'],
      ['POST /counter/api:hooli', '115'],
    ],
    requests: [
      ['PUT /counter/api:hooli/credits/bought', '{"amount":30,"expires":"period-end"}'],
      ['PUT /counter/api:hooli/credits/refunded', '{"amount":7}'],
      ['DELETE /counter/api:hooli/credits/refunded'],
      ['DELETE /counter/api:hooli/credits/late'],
      ['PATCH /counter/api:hooli/plan', '{"until":"period-end","then":{"plan":"free"},"revision":5}'],
      ['PATCH /counter/api:fraud/plan', '{"blocked":true}'],
    ],
    checks: [
      [
        /"free".*"included":"10".*"pro".*"included":"90","credited":"20","over":"5"/,
        'GET /counter/api:hooli/usage',
      ],
      [/^200 .*"left":"30"/, 'PUT /counter/api:hooli/credits/bought', '{"amount":30}'],
      [/^200 .*"revoked":"7","left":"30"/, 'PUT /counter/api:hooli/credits/refunded', '{"amount":7}'],
      [/^200 .*"revoked":"1","left":"30"/, 'PUT /counter/api:hooli/credits/late', '{"amount":1}'],
      [/^200 180$/, 'GET /counter/api:hooli/quota'],
      [/"then":\{"plan":"free"/, 'GET /counter/api:hooli/plan'],
      [/^409 /, 'PUT /counter/api:hooli/plan', '{"plan":"free","revision":4}'],
      [/^409 .*blocks it/, 'POST /counter/api:fraud', '1'],
    ],
  },
  {
    name: 'contracts and shadow policies',
    since: 3,
    earlier: [
      [
        'PUT /counter/org:contract/plan',
        '{"plan":"team","limit":"60000/month","anchor":20,"zone":"Asia/Tokyo"}',
      ],
      ['POST /counter/org:contract', '4000'],
      ['PUT /counter/org:idle/plan', '{"plan":"metered"}'],
      ['POST /counter/org:idle', '250000'],
    ],
    requests: [
      ['POST /counter/org:contract', '1500', 'call'],
      ['PUT /counter/seats:contract/plan', '{"max":25}', 'webhook'],
      ['POST /counter/seats:contract', '24'],
      ['PUT /counter/preview:acme/holds/job?ttl=1h', '4'],
    ],
    checks: [
      [/^200 5500$/, 'POST /counter/org:contract', '1500', 'call'],
      [/^200 /, 'PUT /counter/seats:contract/plan', '{"max":25}', 'webhook'],
      [/^409 /, 'POST /counter/seats:contract', '2'],
      [/^200 9$/, 'POST /counter/preview:acme/holds/job/commit', '9'],
    ],
  },
  {
    name: 'spent, expired and revoked grants',
    since: 4,
    until: 4,
    earlier: [
      ['PUT /counter/org:prepaid/credits/expired', '{"amount":300,"expires":"period-end"}'],
      ['POST /counter/org:prepaid', '100'],
    ],
    requests: [
      ['PUT /counter/org:prepaid/credits/spent', '{"amount":50,"expires":"2030-02-20T00:00:00Z"}'],
      ['PUT /counter/org:prepaid/credits/promotion', '{"amount":1000,"expires":"2030-06-01T00:00:00Z"}'],
      ['PUT /counter/org:prepaid/credits/annual', '{"amount":700,"expires":"2031-02-01T00:00:00Z"}'],
      ['PUT /counter/org:prepaid/credits/first', '{"amount":2000}'],
      ['PUT /counter/org:prepaid/credits/second', '{"amount":3000}'],
      ['POST /counter/org:prepaid', '450'],
      ['DELETE /counter/org:prepaid/credits/promotion'],
      ['POST /counters?all&hold=job&ttl=1h', JOB],
    ],
    checks: [
      [/^200 .*"left":"5700"/, 'PUT /counter/org:prepaid/credits/spent', '{"amount":50}'],
      [/^200 .*"left":"5700"/, 'PUT /counter/org:prepaid/credits/expired', '{"amount":300}'],
      [/^200 .*"revoked":"600"/, 'DELETE /counter/org:prepaid/credits/promotion'],
      [/^200 /, 'POST /counters?all&hold=job&ttl=1h', JOB],
      [/^200 4900$/, 'GET /counter/org:prepaid/quota'],
      [/^200 1300$/, 'POST /counter/org:prepaid/holds/job/commit', '750'],
      [/^200 .*"left":"2950"/, 'DELETE /counter/org:prepaid/credits/first'],
    ],
  },
  {
    name: 'pending changes, resets and refunds',
    since: 4,
    until: 4,
    earlier: [
      ['PUT /counter/org:team/plan', '{"plan":"team","limit":"1000/month","overage":500}'],
      ['POST /counter/org:team', '1200'],
      ['POST /counter/org:team?min=0', '-50'],
    ],
    requests: [
      ['POST /counter/org:team', '1100'],
      ['PUT /counter/org:team', '0'],
      ['POST /counter/org:team', '300'],
      ['POST /counter/org:team?min=0', '-20'],
      ['PATCH /counter/org:team/plan', '{"limit":"2000/month","until":"2030-02-03T00:00:00Z"}'],
      [
        'PUT /counter/org:trial/plan',
        '{"plan":"trial","until":"2030-02-16T00:00:00Z","then":{"plan":"team"}}',
      ],
      ['POST /counter/org:trial', '40'],
      ['PUT /counter/org:unpaid/plan', '{"plan":"team","revision":7}'],
      ['POST /counter/org:unpaid', '4500', 'warned'],
      ['PATCH /counter/org:unpaid/plan', '{"until":"2030-02-09T00:00:00Z","then":{"blocked":true}}'],
    ],
    checks: [
      [/^409 /, 'POST /counter/org:trial', '461'],
      [/^200 4500$/, 'POST /counter/org:unpaid', '4500', 'warned'],
      [/^200 2280$/, 'POST /counter/org:team', '2000'],
    ],
  },
  {
    name: 'subscriptions and overrides',
    since: 5,
    earlier: [
      ['PUT /counter/api:acme/plan', '{"plan":"pro","anchor":"2030-01-01T18:30:00Z","overage":50}'],
      ['POST /counter/api:acme', '120'],
    ],
    requests: [
      [
        'PUT /counter/api:acme/plan',
        '{"plan":"pro","until":"period-end","then":{"plan":"free"},"revision":5}',
      ],
      ['POST /counter/api:acme', '5'],
      ['PUT /counter/api:acme/holds/job?ttl=1h', '20'],
      ['PUT /counter/api:fraud/overrides/case-7', '{"blocked":true,"until":"2030-02-09T00:00:00Z"}'],
    ],
    checks: [
      [/^200 75$/, 'GET /counter/api:acme/quota'],
      [/^200 145$/, 'POST /counter/api:acme/holds/job/commit'],
      [
        /"end":"2030-02-01T18:30:00.000Z","used":"120".*"over":"20".*"used":"25"/,
        'GET /counter/api:acme/usage',
      ],
      [/"until":"2030-03-01T18:30:00Z".*"then":\{"plan":"free"/, 'GET /counter/api:acme/plan'],
      [/^409 /, 'PUT /counter/api:acme/plan', '{"plan":"free","revision":4}'],
      [/^409 .*blocks it/, 'POST /counter/api:fraud', '1'],
      [/^200 /, 'DELETE /counter/api:fraud/overrides/case-7'],
      [/^200 1$/, 'POST /counter/api:fraud', '1'],
    ],
  },
  {
    name: 'grants, revocations and refunds',
    since: 5,
    earlier: [
      ['PUT /counter/org:prepaid/credits/expired', '{"amount":300,"expires":"period-end"}'],
      ['POST /counter/org:prepaid', '100'],
    ],
    requests: [
      ['PUT /counter/org:prepaid/credits/spent', '{"amount":50,"expires":"2030-02-20T00:00:00Z"}'],
      ['PUT /counter/org:prepaid/credits/bought', '{"amount":2000}'],
      ['POST /counter/org:prepaid', '450'],
      ['DELETE /counter/org:prepaid/credits/bought?amount=600'],
      ['DELETE /counter/org:prepaid/credits/late'],
      ['POST /counters?all&hold=job&ttl=1h', JOB],
    ],
    checks: [
      [/^200 200$/, 'GET /counter/org:prepaid/quota'],
      [/^200 .*"left":"1000"/, 'PUT /counter/org:prepaid/credits/bought', '{"amount":2000}'],
      [/^200 .*"left":"1000"/, 'PUT /counter/org:prepaid/credits/late', '{"amount":5}'],
      [/^200 /, 'POST /counters?all&hold=job&ttl=1h', JOB],
      // This refund returns credits to both grants.
      [/^200 120$/, 'POST /counter/org:prepaid?min=0', '-430'],
      [/^200 630$/, 'GET /counter/org:prepaid/quota'],
      [/^200 .*"left":"30"/, 'DELETE /counter/org:prepaid/credits/bought'],
    ],
  },
  {
    name: 'requests that an import has undone',
    since: 6,
    requests: [
      ['POST /counter/undone', '3', 'lost'],
      ['GET /counter/undone/consistent_value'],
      [
        'POST /import',
        '{"counters":[{"name":"undone","value":"1"}],"overwrite":true,"times":{"takenAt":0,"lastEntryAt":0}}',
      ],
    ],
    checks: [[/^200 4$/, 'POST /counter/undone', '3', 'lost']],
  },
];

/** These depend on the node that responds, or on the very millisecond. */
const VOLATILE = /^(node|slot|\w+Ms)$/;

/** The JSON lines that `path` responds with, or null if the release or the counter has no such report. */
export async function reportAt(url: string, path: string): Promise<object[] | null> {
  const response = await fetch(`${url}${path}`, { headers: { Accept: 'application/json' } });
  const text = await response.text();
  if (!response.ok) return null;
  const lines = response.headers.get('content-type')?.includes('ndjson') ? text.trim().split('\n') : [text];
  return lines.map((line) => JSON.parse(line, (field, value) => (VOLATILE.test(field) ? undefined : value)));
}

/** Returns the status and the body, as in `200 5`. */
export async function send(url: string, [line, body, key]: Request): Promise<string> {
  const [method, path] = line.split(' ') as [string, string];
  const headers =
    key === undefined
      ? {}
      : { [key.startsWith(`${UUID}/`) ? 'Idempotency-Sequence' : 'Idempotency-Key']: key };
  const response = await fetch(`${url}${path}`, { method, headers, body: body ?? null });
  return `${response.status} ${(await response.text()).trim()}`;
}
