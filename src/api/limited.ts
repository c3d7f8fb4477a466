/** Limits the requests, streams and new counters of one token, so that its clients cannot exhaust a node. */
import { MAX_WAITING_A_TOKEN, MAX_WATCHERS_A_TOKEN, NEW_COUNTERS_WITHIN_MS } from '../limits.ts';
import type { Client } from './access.ts';
import { quote } from './quote.ts';
import { unavailable } from './reasons.ts';
import type { CounterService, Outcome, Unavailable } from './service.ts';

type Done<T> = (outcome: T | Unavailable) => void;

export function limited(service: CounterService, client: Client): CounterService {
  const { taken } = client;

  const refusal = (what: string) =>
    unavailable(
      `the token ${quote(client.name)} has ${what} at this node, which is all it may have; try again later`,
    );

  function request<T>(done: Done<T>, ask: (done: Done<T>) => void): void {
    if (taken.requests >= MAX_WAITING_A_TOKEN) {
      done(refusal(`${taken.requests} requests under way`));
      return;
    }
    taken.requests += 1;
    ask((outcome) => {
      taken.requests -= 1;
      done(outcome);
    });
  }

  function change(counter: string, done: Done<Outcome>, ask: (done: Done<Outcome>) => void): void {
    const most = client.rights?.newCounters;
    if (most === undefined) {
      request(done, ask);
      return;
    }
    service.value(counter, (found) => {
      const now = performance.now();
      if (now - taken.since >= NEW_COUNTERS_WITHIN_MS) [taken.begun, taken.since] = [new Set(), now];
      const { begun } = taken;
      const isNew = found.type === 'read' && found.vote === null && !begun.has(counter);
      if (isNew && begun.size >= most) {
        done(refusal(`begun ${begun.size} counters within a minute`));
        return;
      }
      if (isNew) begun.add(counter);
      request(done, ask);
    });
  }

  return {
    get self() {
      return service.self;
    },
    get now() {
      return service.now;
    },
    increment: (counter, amount, done, recording, requests) =>
      change(counter, done, (told) => service.increment(counter, amount, told, recording, requests)),
    step: (counter, step, key, done) =>
      change(counter, done, (told) => service.step(counter, step, key, told)),
    value: (counter, done) => service.value(counter, done),
    consistentValue: (counter, options, done) =>
      request(done, (told) => service.consistentValue(counter, options, told)),
    watch(counter, watcher) {
      if (taken.streams >= MAX_WATCHERS_A_TOKEN) {
        watcher(refusal(`${taken.streams} streams of changes`));
        return () => {};
      }
      taken.streams += 1;
      const end = service.watch(counter, watcher);
      return () => {
        taken.streams -= 1;
        end();
      };
    },
    list: (after, limit, prefix) => service.list(after, limit, prefix),
    page: (asked, done) => request(done, (told) => service.page(asked, told)),
    configure: (asked) => service.configure(asked),
    configuration: () => service.configuration(),
    readiness: () => service.readiness(),
    holdings: () => service.holdings(),
  };
}
