/**
 * The IP addresses of the nodes that are listed by host name. Connections use the addresses that are already known while
 * a lookup refreshes them, so a slow or failing DNS server doesn't keep nodes apart (compare RFC 8767).
 */

import { addAbortListener } from 'node:events';
import { isIP } from 'node:net';
import type { Clock, Timer } from '../clock.ts';
import { LOOKUP_TIMEOUT_MS, MAX_NODES } from '../limits.ts';
import type { Log } from '../observe/log.ts';
import { throttled } from '../observe/throttle.ts';
import { type Lookup, type LookupResult, SystemLookup } from './system-lookup.ts';

/** Each new connection also starts a lookup, unless the previous one completed less than this long ago. */
const MIN_LOOKUP_INTERVAL_MS = 250;
/** A lookup that takes longer is logged. */
const SLOW_LOOKUP_MS = 500;
/** Names whose addresses are remembered: enough to replace every node at once. */
export const MAX_HOST_NAMES = 2 * MAX_NODES;

const ADVICE =
  'The node keeps dialing the last address that worked, if any. Check the name, and the DNS servers in /etc/resolv.conf.';
const REASONS: Readonly<Record<string, string>> = {
  ENOTFOUND: 'the name does not exist',
  EAI_AGAIN: 'the DNS server failed or did not respond',
};

class Name {
  /** From the latest answer, in the order in which to try them. */
  addresses: readonly string[] = [];
  /** The last address that accepted a connection. */
  worked: string | null = null;
  /** The source address of the node's latest hello. */
  seenAt: string | null = null;
  error: string | null = null;
  /** Infinity while a lookup is in flight. */
  nextLookupAt = -Infinity;
  /** Runs until the lookup in flight is overdue. */
  timer: Timer | null = null;
  readonly waiting = new Set<() => void>();

  release(clock: Clock): void {
    clock.clear(this.timer);
    this.timer = null;
    for (const resume of this.waiting) resume();
  }
}

export class Resolver {
  readonly #log: Log;
  readonly #system: Lookup;
  readonly #clock: Clock;
  /** The least recently used name comes first. */
  readonly #names = new Map<string, Name>();
  #isClosed = false;

  constructor(log: Log, clock: Clock, system: Lookup = new SystemLookup(log, clock)) {
    this.#log = throttled(log, { by: ['host'], clock });
    this.#system = system;
    this.#clock = clock;
  }

  /**
   * The addresses to try, best first. Waits for a lookup only if none is known, and rejects if there is still none.
   *
   * @param mayGuess While lookups fail, adds addresses that DNS doesn't confirm. The caller must verify who responds.
   */
  async addresses(host: string, signal?: AbortSignal, mayGuess = false): Promise<readonly string[]> {
    if (isIP(host) !== 0) return [host];
    const name = this.#lookUp(host);
    if (name === null) throw new Error(`cannot look up ${host} now`);
    const known = () => {
      const guesses = mayGuess && name.error !== null ? [name.worked, name.seenAt] : [];
      return [...new Set([...name.addresses, ...guesses])].filter((address) => address !== null);
    };
    if (known().length === 0) await answered(name, signal);
    if (known().length === 0) throw new Error(`cannot resolve ${host}: ${name.error ?? 'timed out'}`);
    return known();
  }

  /** Looks up `host`, unless it is an IP address. Resolves once the lookup is complete or overdue, and never rejects. */
  async refresh(host: string, signal?: AbortSignal): Promise<void> {
    const name = isIP(host) === 0 ? this.#lookUp(host) : null;
    if (name !== null) await answered(name, signal);
  }

  /** Why the latest lookup has failed or is overdue, or null. */
  errorOf(host: string): string | null {
    return this.#names.get(host)?.error ?? null;
  }

  /** Tries `address` first from now on. */
  promote(host: string, address: string): void {
    const name = this.#names.get(host);
    if (name === undefined) return;
    name.worked = address;
    name.addresses = name.addresses.toSorted((a, b) => Number(b === address) - Number(a === address));
  }

  /** Tries `address` last from now on, because whatever accepts connections there may not be the node. */
  demote(host: string, address: string): void {
    const name = this.#names.get(host);
    if (name === undefined) return;
    name.addresses = name.addresses.toSorted((a, b) => Number(a === address) - Number(b === address));
  }

  /** Records where a peer's request came from. A node that restarts during a DNS outage has no other address for it. */
  seen(host: string, address: string): void {
    const name = this.#names.get(host);
    if (name !== undefined) name.seenAt = address;
  }

  close(): void {
    this.#isClosed = true;
    this.#system.close();
    for (const name of this.#names.values()) name.release(this.#clock);
  }

  /** Starts a lookup, unless one is in flight or has just completed. Null if closed, or if too many are in flight. */
  #lookUp(host: string): Name | null {
    const name = this.#isClosed ? null : this.#use(host);
    if (name === null || this.#clock.monotonic() < name.nextLookupAt) return name;
    name.nextLookupAt = Infinity;
    const overdue = () => {
      if (name.timer !== timer) return;
      if (this.#system.isStarting) timer.refresh();
      else this.#failed(host, name, `no answer within ${LOOKUP_TIMEOUT_MS / 1_000} s`);
    };
    // If this process was paused, the answer may be waiting to be read.
    const timer: Timer = this.#clock.setTimeout(() => setImmediate(overdue), LOOKUP_TIMEOUT_MS);
    name.timer = timer;
    void this.#system.lookup(host).then((result) => this.#isClosed || this.#completed(host, name, result));
    return name;
  }

  #use(host: string): Name | null {
    const name = this.#names.get(host) ?? new Name();
    this.#names.delete(host);
    if (this.#names.size >= MAX_HOST_NAMES) {
      const idle = this.#names.entries().find(([, { nextLookupAt }]) => nextLookupAt !== Infinity);
      if (idle === undefined) return null;
      this.#names.delete(idle[0]);
    }
    this.#names.set(host, name);
    return name;
  }

  #completed(
    host: string,
    name: Name,
    { found = [], code = 'ENOTFOUND', milliseconds = 0 }: LookupResult,
  ): void {
    name.nextLookupAt = this.#clock.monotonic() + MIN_LOOKUP_INTERVAL_MS;
    if (found.length === 0) {
      // The address of a container that is gone may soon belong to another one.
      if (code === 'ENOTFOUND') name.addresses = [];
      this.#failed(host, name, `${REASONS[code] ?? 'the lookup failed'} (${code})`);
      return;
    }
    const current = found.map(({ address }) => address);
    name.addresses = [
      ...new Set([...name.addresses.filter((address) => current.includes(address)), ...current]),
    ];
    if (milliseconds > SLOW_LOOKUP_MS)
      this.#log('warn', 'dns lookup is slow', {
        host,
        milliseconds: Math.round(milliseconds),
        advice: ADVICE,
      });
    else if (name.error !== null) this.#log('info', 'dns lookup recovered', { host });
    name.error = null;
    name.release(this.#clock);
  }

  #failed(host: string, name: Name, reason: string): void {
    name.error = reason;
    this.#log('warn', 'dns lookup failed', { host, reason, advice: ADVICE });
    name.release(this.#clock);
  }
}

/** Resolves once the lookup in flight is complete or overdue, or `signal` aborts. */
async function answered({ timer, waiting }: Name, signal: AbortSignal | undefined): Promise<void> {
  if (timer === null) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  const listener = signal && addAbortListener(signal, () => resolve());
  waiting.add(resolve);
  await promise;
  waiting.delete(resolve);
  listener?.[Symbol.dispose]();
}
