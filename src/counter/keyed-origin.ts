import { MAX_KEYS_IN_FLIGHT } from '../limits.ts';
import { type Effect, joined, observe, reply } from '../paxos/effects.ts';
import { type Environment, majorityAlive } from '../paxos/environment.ts';
import { type Delivery, type ReplicaHere, submit } from './delivery.ts';
import { isSameUse, type Key, type KeyUse, type KeyVerdict } from './keys.ts';
import type { CounterShape, KeyOutcome } from './machine.ts';
import { digestOf, type Operation } from './operation.ts';

/** The result of one step with an idempotency key. */
export type KeyedReply =
  | { readonly type: 'keyed'; readonly verdict: KeyVerdict; readonly slot: number; readonly use: KeyUse }
  /** The step may be taken once, or not at all. A repeat with the same key tells which. */
  | { readonly type: 'key unknown'; readonly use: KeyUse }
  /** No majority could be reached. */
  | { readonly type: 'operation rejected' };

/** A client that waits for the answer. */
interface Request {
  readonly request: number;
  readonly deadline: number;
}

interface Asked extends Delivery {
  readonly use: KeyUse;
  readonly step: Operation;
  requests: Request[];
}

export type KeyedEffect = Effect<CounterShape, KeyedReply>;

/**
 * Sends each step with an idempotency key on its own, until a chosen state has a verdict on it or its time is up. The client then
 * repeats it, here or elsewhere.
 */
export class KeyedOrigin {
  readonly #environment: Environment & { readonly commitTimeout: number };
  readonly #replica: ReplicaHere;
  /** The steps that have not been sent yet, with one request each. */
  #open: Asked[] = [];
  /** The steps that were sent, one for each use of a key. At most MAX_KEYS_IN_FLIGHT: a leader compares and applies them all. */
  #underWay: Asked[] = [];
  /** The tick of the first deadline or resend, or an earlier one. */
  #alarm = Infinity;

  constructor(environment: Environment & { readonly commitTimeout: number }, replica: ReplicaHere) {
    this.#environment = environment;
    this.#replica = replica;
  }

  get busy(): boolean {
    return this.#underWay.length > 0 || this.#open.length > 0;
  }

  get alarm(): number | null {
    return this.busy ? this.#alarm : null;
  }

  take(request: number, key: Key, step: Operation): void {
    const { now, commitTimeout } = this.#environment;
    const deadline = now + commitTimeout;
    const use = { id: key.id, number: key.number, digest: digestOf(step) };
    const requests = [{ request, deadline }];
    const one = { leftTo: null, awaited: null, resendAt: now, tries: 0, use, step, requests };
    if (!this.#joins(one)) this.#open.push(one);
    this.#alarm = Math.min(this.#alarm, deadline);
  }

  /** Ends a turn: sends the new steps. Without a majority, it refuses them. */
  turn(): KeyedEffect[] {
    const effects: KeyedEffect[] = [];
    for (let one = this.#open[0]; one !== undefined; one = this.#open[0]) {
      const isConnected = majorityAlive(this.#environment);
      if (isConnected && this.#underWay.length >= MAX_KEYS_IN_FLIGHT) break;
      this.#open.shift();
      if (this.#joins(one)) continue;
      if (isConnected) {
        this.#underWay.push(one);
        effects.push(this.#submit(one, false));
      } else
        effects.push(...one.requests.map(({ request }) => reply(request, { type: 'operation rejected' })));
    }
    return effects;
  }

  /** Lets a repeat wait for the answer to the step that is under way. False if there is none. */
  #joins({ use, requests }: Asked): boolean {
    const first = this.#underWay.find((one) => isSameUse(one.use, use));
    first?.requests.push(...requests);
    return first !== undefined;
  }

  tick(): KeyedEffect[] {
    const { now } = this.#environment;
    if (now < this.#alarm) return [];
    this.#alarm = Infinity;
    const effects = this.#expire();
    if (majorityAlive(this.#environment)) {
      for (const one of this.#underWay) {
        if (now >= one.resendAt) {
          if (one.leftTo !== null) effects.push(observe({ type: 'unanswered', leader: one.leftTo }));
          const replacesLeader = one.tries > 0;
          one.tries += 1;
          one.awaited = null;
          effects.push(this.#submit(one, replacesLeader));
        }
        this.#alarm = Math.min(this.#alarm, one.resendAt);
      }
    }
    return [...effects, ...this.turn()];
  }

  /** A node became suspected or came back. The steps may have to go another way. */
  liveness(): KeyedEffect[] {
    return [...this.#underWay.map((one) => this.#submit(one, false)), ...this.turn()];
  }

  counted(outcome: KeyOutcome, slot: number): KeyedEffect[] {
    const one = this.#underWay.find(({ use }) => isSameUse(use, outcome));
    if (one === undefined) return [];
    this.#underWay = this.#underWay.filter((other) => other !== one);
    const answer = { type: 'keyed', verdict: outcome.verdict, slot, use: one.use } as const;
    const replies = one.requests.map(({ request }) => reply(request, answer));
    return joined<KeyedEffect>(replies, this.turn());
  }

  /** Answers the requests whose time is up, and sets the alarm to the next deadline. */
  #expire(): KeyedEffect[] {
    const { now } = this.#environment;
    const effects: KeyedEffect[] = [];
    const isAwaited = (one: Asked) => {
      for (const { request, deadline } of one.requests) {
        if (deadline <= now) effects.push(reply(request, { type: 'key unknown', use: one.use }));
        else this.#alarm = Math.min(this.#alarm, deadline);
      }
      one.requests = one.requests.filter(({ deadline }) => deadline > now);
      return one.requests.length > 0;
    };
    this.#open = this.#open.filter(isAwaited);
    this.#underWay = this.#underWay.filter(isAwaited);
    return effects;
  }

  #submit(one: Asked, replacesLeader: boolean) {
    const { id, number, digest } = one.use;
    const command = { id, number, digest, origin: this.#environment.self, step: one.step };
    const effect = submit(this.#environment, this.#replica, one, command, {
      replacesLeader,
      release: 'immediately',
    });
    this.#alarm = Math.min(this.#alarm, one.resendAt);
    return effect;
  }
}
