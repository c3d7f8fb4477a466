/** Keeps a link to one peer open: dials, and dials again after a loss or a failure. */

import type { PeerRegistry } from './accept.ts';
import { type Attempt, type DialOptions, dial } from './dial.ts';
import type { LinkTimings } from './timings.ts';

export interface DialerOptions extends Omit<DialOptions, 'known' | 'connected'> {
  /** A function, because the pace changes with the number of nodes. */
  readonly pace: () => LinkTimings;
  readonly random: () => number;
  readonly known: PeerRegistry['known'];
}

type State =
  | { readonly kind: 'pausing'; ticks: number }
  | { readonly kind: 'trying'; ticks: number; readonly attempt: Attempt }
  | { readonly kind: 'connected'; ticks: number }
  | { readonly kind: 'stopped' };

export class Dialer {
  readonly #options: DialerOptions;
  #state: State = { kind: 'pausing', ticks: 0 };
  #pause: number;

  constructor(options: DialerOptions) {
    this.#options = options;
    this.#pause = options.pace().firstPause;
  }

  tick(): void {
    const state = this.#state;
    switch (state.kind) {
      case 'pausing':
        state.ticks -= 1;
        if (state.ticks <= 0) this.#try();
        return;
      case 'trying':
        state.ticks -= 1;
        if (state.ticks <= 0) state.attempt.abandon('no answer in time');
        return;
      case 'connected':
        state.ticks += 1;
        // A peer that closes each link at once is not dialed without pauses.
        if (state.ticks === this.#options.pace().longestPause) this.#pause = this.#options.pace().firstPause;
        return;
      case 'stopped':
        return;
      default: {
        const missing: never = state;
        throw new Error(`unknown state: ${String(missing)}`);
      }
    }
  }

  /** To be called when the established link goes down. */
  lost(): void {
    if (this.#state.kind === 'connected') this.#rest();
  }

  stop(): void {
    const state = this.#state;
    this.#state = { kind: 'stopped' };
    if (state.kind === 'trying') state.attempt.abandon('stopped');
  }

  #try(): void {
    const { settings, peer, admit, security, known } = this.#options;
    const pace = this.#options.pace();
    const attempt = dial({
      settings,
      peer,
      admit,
      security,
      known: known(peer, null),
      connected: () => {
        if (this.#state.kind === 'trying') this.#state.ticks = pace.handshake;
      },
      established: (channel, hello) => {
        this.#state = { kind: 'connected', ticks: 0 };
        this.#options.established(channel, hello);
      },
      failed: (failure) => {
        if (this.#state.kind !== 'trying') return;
        this.#options.failed(failure);
        this.#rest();
      },
    });
    this.#state = { kind: 'trying', ticks: pace.connect, attempt };
  }

  #rest(): void {
    const { random } = this.#options;
    const pace = this.#options.pace();
    // Randomise half of the pause, so that nodes which lost each other together do not all dial at once.
    this.#state = { kind: 'pausing', ticks: Math.ceil(this.#pause * (0.5 + random() / 2)) };
    this.#pause = Math.min(this.#pause * 2, pace.longestPause);
  }
}
