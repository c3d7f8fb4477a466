/** The exit codes of commands that need cluster version 1.2, before the cluster has it. */
import test, { type ExecutionContext } from 'ava';
import { Quorate } from '../../client/src/quorate.ts';
import { withClient } from '../../src/cli/counters.ts';
import { CommandFailure } from '../../src/cli/exit.ts';
import { V1_1 } from '../../src/counter/version.ts';
import { parsePolicies } from '../../src/policy/file.ts';
import { ask, serve } from '../http/harness.ts';

const FILE = 'policies: { api: { prefix: "api:", expire: never, history: 3, limit: 10/month } }';

type Call = (quorate: Quorate) => Promise<unknown>;
type Recorded = { readonly status: number; readonly headers: object; readonly text: string };

async function start(t: ExecutionContext) {
  const { port, service } = await serve(t, { clusterVersion: V1_1 });
  service.policies = parsePolicies(FILE);
  const node = `127.0.0.1:${port}`;
  const record = (method: string, path: string, body = '') =>
    ask(port, method, path, { body, headers: { Accept: 'application/json', 'Idempotency-Key': 'k' } });
  /** The last response repeats. They are replayed from memory, so that no attempt is in flight when the call times out. */
  const failureOf = (call: Call, ...responses: Recorded[]) => {
    const fetch = async () => {
      const { status, headers, text } = (responses.length > 1 ? responses.shift() : responses[0]) as Recorded;
      return new Response(text, { status, headers: { ...headers } });
    };
    const timeout = 1_500;
    const use = async () => void (await call(new Quorate({ nodes: [`http://${node}`], fetch, timeout })));
    return t.throwsAsync(withClient({ node: [node], timeout }, use), { instanceOf: CommandFailure });
  };
  return { record, failureOf };
}

const grant: Call = (quorate) => quorate.grantCredits('api:a', 'g', 5);
const block: Call = (quorate) => quorate.setPlan('api:a', { blocked: true }, { key: 'k' });

const COMMANDS: Record<string, readonly [Call, method: string, path: string, body?: string]> = {
  'credits grant': [grant, 'PUT', '/credits/g', '5'],
  'credits revoke': [(quorate) => quorate.revokeCredits('api:a', 'g'), 'DELETE', '/credits/g'],
  'reset --erase --key': [(quorate) => quorate.reset('api:a', { erase: true, key: 'k' }), 'DELETE', '?erase'],
  'plan set --blocked --key': [block, 'PATCH', '/plan', '{"blocked": true}'],
};

for (const [command, [call, method, path, body]] of Object.entries(COMMANDS)) {
  test(`quorate ${command} reports that nothing changed`, async (t) => {
    const { record, failureOf } = await start(t);
    const { kind, message } = await failureOf(call, await record(method, `/counter/api:a${path}`, body));
    t.is(kind, 'not changed');
    t.regex(message, /^the write was not applied: .* require every node to run version 1\.2/);
  });
}

test('a field that the node does not know yet changes nothing', async (t) => {
  const { record, failureOf } = await start(t);
  const { kind, message } = await failureOf(
    block,
    await record('PATCH', '/counter/api:a/plan', '{"new": 1}'),
  );
  t.is(kind, 'not changed');
  t.regex(message, /^the write was not applied: .* unknown field "new"/);
});

test('the outcome stays unknown after an attempt that may be applied later, and during an outage', async (t) => {
  const { record, failureOf } = await start(t);
  const rejected = await record('PUT', '/counter/api:a/credits/g', '5');
  const failures = await Promise.all([
    failureOf(grant, { status: 504, headers: {}, text: '' }, rejected),
    failureOf(grant, { ...rejected, text: '{"detail": "cannot reach a majority of the nodes"}' }),
  ]);
  for (const { kind } of failures) t.is(kind, 'unknown');
});
