import test from 'ava';
import { Counter } from '../../src/counter/counter.ts';
import { SeededRandom } from '../history/random.ts';
import { configuration } from './configuration.ts';
import { textOf, write, read as written } from './graph.ts';
import { type NodeInput, SearchedNode } from './node.ts';
import { increment, read } from './scenes.ts';
import { loadRoles, type Roles } from './shipped.ts';
import { SearchedWorld } from './world.ts';

const WALKS = 50;
const STEPS = 60;

const wild = configuration('everything', {
  operations: ['a', 'b', 'c', 'a', 'b', 'c'].flatMap((node) => [increment(node), read(node)]),
  setting: { commitTimeout: 30 },
  crashes: { at: ['a', 'b', 'c'], max: 3 },
  duplicates: 3,
  suspicions: { at: ['a', 'b', 'c'], max: 6 },
  alarms: { a: 10, b: 10, c: 10 },
  isLazy: true,
});

/** A node that is never serialized, along with its output. */
class LiveNode {
  readonly said: string[] = [];
  readonly node: SearchedNode;

  constructor(self: string, roles: Roles) {
    this.node = new SearchedNode(self, wild.nodes, roles, wild.setting, {
      sent: (from, to, message) => this.said.push(`${from}>${to} ${textOf(message)}`),
      replied: (request, reply) => this.said.push(`${request} ${textOf(reply)}`),
      durable: (node, register) => this.said.push(`${node} ${textOf(register)}`),
    });
  }

  take(input: NodeInput): string {
    this.said.length = 0;
    this.node.take(input);
    return this.said.join('\n');
  }
}

test('serializing a node between steps and exposing its private fields do not change its behavior', async (t) => {
  const roles = await loadRoles();
  const world = new SearchedWorld(wild, roles);
  let steps = 0;
  for (let seed = 1; seed <= WALKS; seed += 1) {
    const random = new SeededRandom(seed);
    const readable = wild.nodes.map((self) => new LiveNode(self, roles));
    const shipped = wild.nodes.map((self) => new LiveNode(self, { Counter }));
    let state = world.first();
    for (let step = 0; step < STEPS; step += 1) {
      const actions = world.actions(state);
      if (actions.length === 0) break;
      const action = random.pick(actions);
      const [one, other] = [readable[action.node], shipped[action.node]];
      if (one === undefined || other === undefined) throw new RangeError('no such node');
      const said = one.take(action.input);
      if (other.take(action.input) !== said)
        return t.fail(`walk ${seed}: the unmodified source behaves differently`);
      state = world.take(state, action) ?? state;
      const text = write(one.node);
      if (world.textOf(state, action.node) !== text)
        return t.is(world.textOf(state, action.node), text, `walk ${seed}: ${world.wordsOf(action)}`);
      steps += 1;
    }
  }
  t.true(steps > WALKS * 20, `${steps} steps`);
});

test('a node round-trips through serialization', async (t) => {
  const roles = await loadRoles();
  const fresh = () => new LiveNode('a', roles).node;
  const one = fresh();
  one.take({ type: 'increment', request: 0, amount: 1n });
  one.take({ type: 'read', request: 1 });
  t.is(write(written(write(one), fresh())), write(one));
});

test('serialization includes the private fields of the roles', async (t) => {
  const roles = await loadRoles();
  const text = write(new LiveNode('a', roles).node);
  for (const field of [
    '_phase',
    '_waiting',
    '_reads',
    '_preemptions',
    '_rounds',
    '_open',
    '_inFlight',
    'highest',
  ])
    t.true(text.includes(`"${field}"`), field);
});

test('serialization throws on values that it cannot restore', (t) => {
  t.throws(() => textOf({ when: new Date(0) }), { instanceOf: TypeError });
  t.throws(() => textOf({ at: Number.NaN }), { instanceOf: TypeError });
  t.throws(() => textOf([() => 0]), { instanceOf: TypeError });
});
