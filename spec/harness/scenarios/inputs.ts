import { InvariantViolation } from '../../history/operation.ts';
import type { Instance } from '../instance.ts';
import type { Scenario } from './scenario.ts';

const bigNumbers: Scenario = {
  name: 'big-numbers',
  goal: 'Amounts around and far beyond 2^64 are sent to several instances, with a kill -9 of the leader in between. The total stays exact. Zero and leading zeros are valid too.',
  nodes: 5,
  async run(stage) {
    stage.phase('steady');
    const amounts = [
      2n ** 53n - 1n,
      2n ** 53n,
      2n ** 53n + 1n,
      2n ** 63n,
      2n ** 64n - 1n,
      2n ** 64n,
      2n ** 64n + 1n,
      10n ** 999n,
      0n,
    ];
    let total = 0n;
    for (const [index, amount] of [...amounts, ...amounts].entries()) {
      if (index === amounts.length) {
        await stage.node(1).stop('SIGKILL');
        await stage.node(1).start();
        await stage.node(1).ready();
      }
      const node = stage.node(1 + (index % stage.nodes.length));
      const response = await node.request('/counter/big', index % 2 === 0 ? `${amount}` : `000${amount}`);
      total += amount;
      expect(
        response.status === 200 && BigInt(response.body) === total,
        `${amount} at ${node.node}: ${response.status}, ${response.body}`,
      );
    }
    for (const node of stage.nodes) await expectTotal(node, 'big', total);
    await stage.recover();
  },
};

const BAD_AMOUNTS = [
  '',
  ' ',
  '-1',
  '+1',
  '1.5',
  '1e3',
  '0x10',
  'NaN',
  'one',
  '1 2',
  '１',
  '\u0000',
  '9'.repeat(1_001),
  '9'.repeat(100_000),
];
const BAD_CONFIGS = [
  '',
  '{',
  '[]',
  'null',
  '{"actors": []}',
  '{"actors": "1.2.3.4"}',
  '{"actors": [1]}',
  '{"actors": ["1.2.3.4", "1.2.3.4"]}',
  '{"actors": ["not an address"]}',
  `{"actors": ["${'1'.repeat(100_000)}"]}`,
];
const BAD_PATHS = [
  '/',
  '/counter',
  '/counter/',
  '/counter//value',
  '/counter/a/b',
  '/counter/%zz',
  `/counter/${'a'.repeat(5_000)}`,
  '/counter/%00%ff',
  '/config/x',
  '/peer/link',
  '/%2e%2e/',
];

const badInput: Scenario = {
  name: 'bad-input',
  goal: 'Under load, every instance receives invalid bodies, names, methods and configs. All are rejected, nothing changes, and other clients are unaffected.',
  nodes: 3,
  async run(stage) {
    stage.phase('steady');
    await stage.wait(1);
    stage.phase('bad input');
    await stage.node(1).request('/counter/precious', '7');
    for (const node of stage.nodes) {
      for (const body of BAD_AMOUNTS) await expectRejected(node, '/counter/precious', body);
      for (const body of BAD_CONFIGS) await expectRejected(node, '/config', body);
      for (const path of BAD_PATHS) {
        await expectRejected(node, path, null);
        await expectRejected(node, path, '1');
      }
      // This list is well formed, so it is a membership change, which fails because its nodes are unreachable.
      const { status } = await node.request('/config', '{"actors": ["1.2.3.4", "1.2.3.5"]}');
      expect(status === 503, `${node.node} returned ${status} for a list of unreachable nodes`);
      await expectRejected(node, '/counter/precious/value', '1');
      await expectRejected(node, '/counter/precious/consistent_value', '1');
    }
    for (const node of stage.nodes) await expectTotal(node, 'precious', 7n);
    await stage.recover();
    stage.expectCounted('bad input', 'all', 500);
  },
};

/** Expects a client error, or a closed connection for a request that is too long to read. */
async function expectRejected(node: Instance, path: string, body: string | null): Promise<void> {
  const { status } = await node.request(path, body);
  const isFine = status === null || (status >= 400 && status < 500);
  const shown = body === null ? '' : ` ${JSON.stringify(body.slice(0, 50))}`;
  expect(isFine, `${node.node} returned ${status} for ${path.slice(0, 50)}${shown}`);
}

async function expectTotal(node: Instance, counter: string, total: bigint): Promise<void> {
  const { status, body } = await node.request(`/counter/${counter}/consistent_value`);
  expect(
    status === 200 && BigInt(body) === total,
    `${counter} at ${node.node}: ${status}, ${body}, not ${total}`,
  );
}

function expect(holds: boolean, otherwise: string): void {
  if (!holds) throw new InvariantViolation(otherwise);
}

export const inputs: readonly Scenario[] = [bigNumbers, badInput];
