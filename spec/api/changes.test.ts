/** Changes of assignment from several nodes. spec/http/plans.test.ts has the rules of a merge. */
import test from 'ava';
import type { Result } from '../../src/api/execute.ts';
import { digestOf } from '../../src/api/keys.ts';
import { withPolicies } from '../../src/api/policies.ts';
import type { Policy } from '../../src/counter/limits/policy.ts';
import type { Operation } from '../../src/counter/operation.ts';
import { ERASE } from '../../src/counter/ops/erase.ts';
import { clearing, patching, replacing } from '../../src/policy/change.ts';
import { parsePolicies } from '../../src/policy/file.ts';
import type { TestService } from '../node/test-service.ts';
import { ApiCluster, keyed, keyOf } from './cluster.ts';

const POLICIES = parsePolicies(`policies:
  api: { prefix: "api:", expire: never, default: free, plans: { free: { limit: 1/month }, pro: { limit: 9/month } } }
  shadow: { prefix: "shadow:", expire: never, mode: shadow, plans: { pro: { limit: 9/month } }, default: pro }
`);
const API = POLICIES.match('api:') as Policy;

function textOf(result: Result): string {
  const reply = result.type === 'applied' ? result.replies[0] : undefined;
  return reply?.type === 'applied' ? reply.result.type : result.type;
}

function setUp(counter = 'api:a') {
  const api = new ApiCluster();
  api.cluster.setTime(Date.UTC(2027, 0, 15));
  const nodes = ['a', 'b', 'c'].map((node) => Object.assign(api.serviceAt(node), { policies: POLICIES }));
  const [a, , c] = nodes as [TestService, TestService, TestService];
  const requestOf = (operation: Operation, key?: string) =>
    key === undefined
      ? ({ type: 'operations', counter, operations: [operation] } as const)
      : keyed(counter, operation, keyOf(key));
  return {
    api,
    nodes,
    a,
    c,
    requestOf,
    send: (operation: Operation, key?: string, node = a) => textOf(node.run(requestOf(operation, key))),
    /** Starts all requests in one turn, and returns their results. */
    race(...requests: (readonly [TestService, Operation, (string | undefined)?])[]) {
      const results: string[] = [];
      for (const [node, operation, key] of requests)
        node.execute(requestOf(operation, key), (result) => results.push(textOf(result)));
      api.cluster.settle();
      return results;
    },
    stored() {
      const read = a.run({ type: 'linearizable read', counter, all: false });
      return read.type === 'read' && JSON.parse(read.state.assignment || 'null');
    },
  };
}

for (const counter of ['api:a', 'shadow:a'])
  test(`concurrent patches of ${counter} all take effect, with and without keys`, (t) => {
    const { nodes, race, stored } = setUp(counter);
    const policy = POLICIES.match(counter) ?? (POLICIES.matchShadow(counter) as Policy);
    const fields = {
      plan: 'pro',
      limit: '5/day',
      zone: 'Asia/Tokyo',
      anchor: 3,
      rate: '1/1s',
      blocked: true,
    };
    const requests = Object.entries(fields).map(
      ([name, value], at) =>
        [
          nodes[at % 3] as TestService,
          patching(policy, { [name]: value }),
          at < 3 ? name : undefined,
        ] as const,
    );
    t.deepEqual(race(...requests), new Array(6).fill('counted'));
    t.deepEqual(stored(), fields);
  });

test('a patch that races an erase does not bring the assignment back', (t) => {
  const { a, send, race, stored } = setUp();
  send(replacing(API, { plan: 'pro' }));
  t.deepEqual(race([a, ERASE], [a, patching(API, { max: 1 }), 'k']), ['counted', 'counted']);
  t.is(stored()?.plan, undefined);
});

test('a node with an outdated assignment neither admits nor rejects a change by it', (t) => {
  const { api, c, send, stored } = setUp();
  const behindC = (operation: Operation) => {
    api.cluster.isLost = (_, to) => to === 'c';
    send(operation);
    api.cluster.isLost = () => false;
  };
  behindC(replacing(API, { plan: 'pro', revision: 5 }));
  t.is(send(patching(API, { max: 1, revision: 4 }), undefined, c), 'out of bounds');
  behindC(patching(API, { revision: null, rate: '1/1s' }));
  t.is(send(patching(API, { burst: 2, revision: 4 }), undefined, c), 'counted');
  t.deepEqual(stored(), { plan: 'pro', rate: '1/1s', burst: '2', revision: 4 });
});

test('a patch is not a retry of a replacement', (t) => {
  t.not(digestOf(patching(API, { plan: 'pro' })), digestOf(replacing(API, { plan: 'pro' })));
});

test('the audit trail has the resulting assignment, and no rejected change', (t) => {
  const { api, a, requestOf } = setUp();
  const events: unknown[] = [];
  const logged = withPolicies(api.executeAt('a'), a, (_, event, fields) =>
    events.push([event, fields?.outcome, fields?.assignment, fields?.patch]),
  );
  for (const request of [
    requestOf(replacing(API, { plan: 'pro', revision: 2 })),
    requestOf(patching(API, { max: 1 }), 'k'),
    requestOf(patching(API, { max: 1 }), 'k'),
    requestOf(clearing(API, 1)),
    requestOf(clearing(API, undefined)),
  ])
    a.run(request, logged);
  t.deepEqual(events, [
    ['plan assigned', 'applied', '{"plan":"pro","revision":2}', undefined],
    ['plan assigned', 'applied', '{"plan":"pro","max":"1","revision":2}', '{"max":"1"}'],
    ['plan assigned', 'replayed', undefined, '{"max":"1"}'],
    ['plan cleared', 'applied', '{"revision":2}', undefined],
  ]);
});
