/** Drives a SumBatcher on node a of the cluster a, b, c, and renders its effects as lines of text. */

import { apply, type BatchNumber, type SumBatch, zero } from '../../src/counter/state.ts';
import {
  type Pending,
  type RecordedBatch,
  SumBatcher,
  type SumEffect,
} from '../../src/counter/sum-batcher.ts';
import type { Ballot } from '../../src/paxos/ballot.ts';
import { type World, worldOf } from '../paxos/notes.ts';
import { lines, pendingWords } from './words.ts';

/** Parses a batch number like `1.4`. */
export function number(text: string): BatchNumber {
  const [incarnation, sequence] = text.split('.').map(Number);
  if (incarnation === undefined || sequence === undefined)
    throw new TypeError(`${text} is not a batch number`);
  return { incarnation, sequence };
}

/** Parses a batch like `1.4 +7`. */
export function recorded(text: string): RecordedBatch {
  const [name = '', amount = ''] = text.split(' ');
  return { number: number(name), amount: BigInt(amount.slice(1)) };
}

export class SumBatcherDriver {
  readonly world: World & { readonly minority: 'accept' | 'reject'; readonly commitTimeout: number };
  readonly settled: number[] = [];
  /** The preferred leaders that failed to reply. */
  readonly unanswered: string[] = [];
  readonly origin: SumBatcher;
  readonly replica: { highest: Ballot | null; isProposing: boolean } = { highest: null, isProposing: false };
  #requests = 0;

  constructor(options: { minority?: 'accept' | 'reject'; pending?: Pending; incarnation?: number } = {}) {
    const { minority = 'accept', pending = null, incarnation = 1 } = options;
    this.world = Object.assign(worldOf('a', 'a', 'b', 'c'), {
      minority,
      commitTimeout: 100,
      incarnation,
    });
    this.origin = new SumBatcher(this.world, pending, this.replica);
  }

  /** Submits increments in one turn, and then ends the turn. */
  increments(...amounts: (number | bigint)[]): string[] {
    const effects = amounts.flatMap((amount) => {
      this.#requests += 1;
      return this.origin.increment(this.#requests, BigInt(amount));
    });
    return this.#lines([...effects, ...this.origin.turn()]);
  }

  turn(): string[] {
    return this.#lines(this.origin.turn());
  }

  /** Delivers the proposer's result. */
  counted(name: string, total: number | bigint, slot = 1): string[] {
    return this.#lines(this.origin.counted({ number: number(name), total: BigInt(total) }, slot));
  }

  /** Delivers a chosen vote in which this is a's last batch. `before` is the total without it. */
  learned(name: string, amount: number | bigint, before: number | bigint = 0, slot = 1): string[] {
    const batch: SumBatch = { type: 'sum', origin: 'a', number: number(name), amount: BigInt(amount) };
    const state = apply({ ...zero, total: BigInt(before) }, batch, 0);
    return this.#lines(this.origin.learn(state, slot));
  }

  tickAt(now: number): string[] {
    this.world.now = now;
    return this.#lines(this.origin.tick());
  }

  liveness(...alive: string[]): string[] {
    this.world.alive = new Set(alive);
    return this.#lines(this.origin.liveness());
  }

  push(reader = 'b'): string[] {
    return this.#lines(this.origin.push(reader));
  }

  get records(): string {
    return pendingWords(this.origin.pending);
  }

  get watermark(): string | null {
    const watermark = this.origin.watermark(this.origin.pending);
    return watermark === null ? null : `${watermark.incarnation}.${watermark.sequence}`;
  }

  #lines(effects: readonly SumEffect[]): string[] {
    for (const effect of effects) {
      if (effect.type !== 'observe') continue;
      const { observation } = effect;
      if (observation.type === 'settled') this.settled.push(observation.ticks);
      if (observation.type === 'unanswered') this.unanswered.push(observation.leader);
    }
    return lines(effects);
  }
}
