/** The configurations to search. Each stresses one scenario and pins its number of distinct states. */
import { type Configuration, configuration } from './configuration.ts';
import { increment, LEFT_BEHIND, read } from './scenes.ts';

export interface Searched {
  readonly configuration: Configuration;
  /** The number of distinct states. */
  readonly states: number;
  /** The number of steps needed to reach the farthest state. */
  readonly depth: number;
}

export const SEARCHED: readonly Searched[] = [
  {
    configuration: configuration('one increment with a crash of any node', {
      operations: [increment('a')],
      crashes: { at: ['a', 'b', 'c'], max: 1 },
      isLazy: true,
    }),
    states: 26_369,
    depth: 23,
  },
  {
    configuration: configuration('two proposers duel', {
      operations: [increment('a'), increment('b')],
      lost: ['chosen', 'fetch'],
    }),
    states: 63_232,
    depth: 32,
  },
  {
    configuration: configuration('two proposers duel with timeouts', {
      operations: [increment('a'), increment('b')],
      alarms: { a: 1, b: 1 },
      depth: 14,
    }),
    states: 131_281,
    depth: 14,
  },
  {
    configuration: configuration('the leader crashes', {
      operations: [increment('a'), increment('a'), increment('b')],
      before: 1,
      crashes: { at: ['a'], max: 1 },
      lost: ['chosen', 'fetch'],
    }),
    states: 41_754,
    depth: 25,
  },
  {
    configuration: configuration('an acceptor restarts between its promises and its votes', {
      operations: [increment('a'), increment('b')],
      crashes: { at: ['c'], max: 1 },
      lost: ['chosen', 'counted', 'fetch', 'nack'],
    }),
    states: 35_450,
    depth: 28,
  },
  {
    configuration: configuration('messages are duplicated', {
      operations: [increment('a'), increment('b')],
      before: 1,
      duplicates: 2,
    }),
    states: 5_461,
    depth: 15,
  },
  {
    configuration: configuration('a read while another node writes', {
      operations: [increment('a'), increment('b'), read('c')],
      before: 1,
    }),
    states: 10_327,
    depth: 19,
  },
  {
    configuration: configuration('a read finds an abandoned vote', {
      operations: [increment('a'), read('c')],
      script: LEFT_BEHIND,
      lost: ['chosen', 'fetch'],
    }),
    states: 1_538,
    depth: 13,
  },
  {
    configuration: configuration('a read runs phase 1 for an abandoned vote', {
      operations: [increment('a'), read('c')],
      script: LEFT_BEHIND,
      alarms: { c: 1 },
      lost: ['chosen', 'fetch'],
      depth: 21,
    }),
    states: 38_225,
    depth: 21,
  },
  {
    configuration: configuration('a read finds votes from two ballots', {
      operations: [increment('a'), increment('b'), read('c')],
      script: LEFT_BEHIND,
      lost: ['chosen', 'fetch', 'piggybackedRead', 'nack'],
      depth: 14,
    }),
    states: 97_694,
    depth: 14,
  },
  {
    configuration: configuration('a read after a 202', {
      operations: [increment('a'), increment('b'), read('c', 1)],
      before: 1,
      setting: { commitTimeout: 5 },
      alarms: { b: 1, c: 1 },
      lost: ['chosen', 'fetch', 'nack', 'flushPending', 'piggybackedRead'],
    }),
    states: 29_426,
    depth: 34,
  },
  {
    configuration: configuration('the origin crashes after a 202', {
      operations: [increment('a'), increment('b')],
      before: 1,
      setting: { commitTimeout: 5 },
      alarms: { b: 1 },
      crashes: { at: ['b'], max: 1 },
      isLazy: true,
    }),
    states: 17_335,
    depth: 21,
  },
  {
    configuration: configuration('the origin crashes after a 202, with an open batch', {
      operations: [increment('a'), increment('b'), increment('b')],
      before: 1,
      setting: { commitTimeout: 5 },
      alarms: { b: 1 },
      crashes: { at: ['b'], max: 1 },
      depth: 14,
    }),
    states: 67_744,
    depth: 14,
  },
  {
    configuration: configuration('an origin without a majority', {
      operations: [increment('a'), increment('b'), increment('b')],
      before: 1,
      suspicions: { at: ['b'], max: 3 },
      lost: ['chosen', 'fetch'],
      depth: 11,
    }),
    states: 101_597,
    depth: 11,
  },
  {
    configuration: configuration('an origin without a majority rejects writes', {
      operations: [increment('a'), increment('b'), increment('b')],
      before: 1,
      setting: { minority: 'reject' },
      suspicions: { at: ['b'], max: 3 },
      lost: ['chosen', 'fetch'],
      depth: 11,
    }),
    states: 54_165,
    depth: 11,
  },
  {
    configuration: configuration('the preferred leader crashes', {
      setting: { preferredLeader: 'c' },
      operations: [increment('a'), increment('b')],
      crashes: { at: ['c'], max: 1 },
      alarms: { a: 1 },
      lost: ['chosen', 'fetch', 'nack'],
      depth: 15,
    }),
    states: 71_647,
    depth: 15,
  },
  {
    configuration: configuration('thrifty accepts fall back to the third node', {
      setting: { isThrifty: true },
      operations: [increment('a'), increment('c'), read('c')],
      before: 1,
      alarms: { a: 2 },
      crashes: { at: ['a'], max: 1 },
      lost: ['fetch', 'nack'],
      depth: 13,
    }),
    states: 65_420,
    depth: 13,
  },
];
