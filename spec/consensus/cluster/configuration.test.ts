import test from 'ava';
import {
  firstConfiguration,
  nextConfiguration,
  viewOf,
} from '../../../src/consensus/cluster/configuration.ts';

const first = firstConfiguration(['x', 'y', 'z']);
const found = { x: ['a'], y: ['b'] };
const smaller = { voters: [{ address: 'x', id: 'a' }], drained: [] };

test('a removed node whose ID was unknown is recognized as a departing node and a previous voter once it connects', (t) => {
  const next = nextConfiguration(first, found, smaller);
  t.deepEqual(viewOf('a', next, found).leavers, ['b', 'z']);
  const { leavers, before } = viewOf('a', next, { ...found, z: ['c'] });
  t.deepEqual(
    [leavers, before],
    [
      ['b', 'c'],
      ['a', 'b', 'c'],
    ],
  );
});

test('if two stores claim one address, neither counts as its previous voter, even if the coordinator knows only one', (t) => {
  const next = nextConfiguration(first, found, smaller);
  t.deepEqual(viewOf('a', next, { ...found, y: ['b', 'b2'] }).before, ['a', 'y', 'z']);
});
