/** Limits the requests, streams and new counters of one token, so that its clients cannot exhaust a node. */

import { quote } from '../api/quote.ts';
import { unavailable } from '../api/reasons.ts';
import type { CounterService, Operation, Outcome, Unavailable } from '../api/service.ts';
import { createsNothing } from '../counter/operation.ts';
import { MAX_WAITING_PER_TOKEN, MAX_WATCHERS_PER_TOKEN, NEW_COUNTERS_PERIOD_MS } from '../limits.ts';
import type { Client } from './access.ts';

type Done<T> = (outcome: T | Unavailable) => void;

const always = () => true;

export function limited(service: CounterService, client: Client): CounterService {
  const { taken } = client;

  const refusal = (what: string) =>
    unavailable(
      `the token ${quote(client.name)} has ${what} at this node, which is all it may have; try again later`,
    );

  /** `count`: how many requests this stands for. They are admitted together or not at all. */
  function request<T>(done: Done<T>, ask: (done: Done<T>) => void, count = 1): void {
    if (taken.requests + count > MAX_WAITING_PER_TOKEN) {
      done(refusal(`${taken.requests} requests under way`));
      return;
    }
    taken.requests += count;
    ask((outcome) => {
      taken.requests -= count;
      done(outcome);
    });
  }

  /** `mayCreate`: whether the request stores a record if the counter has none. */
  function change<T>(
    counter: string,
    mayCreate: () => boolean,
    done: Done<T>,
    ask: (done: Done<T>) => void,
    count = 1,
  ): void {
    const most = client.rights?.newCounters;
    if (most === undefined) {
      request(done, ask, count);
      return;
    }
    // Requests that create nothing take this path too: it can wait for the disk, and they must not overtake others.
    const askWithinQuota = (told: Done<T>) =>
      service.value(counter, (found) => {
        const now = performance.now();
        if (now - taken.since >= NEW_COUNTERS_PERIOD_MS) [taken.begun, taken.since] = [new Set(), now];
        const { begun } = taken;
        const isKnown = found.type === 'read' && found.vote !== null;
        const isNew = !isKnown && !begun.has(counter) && mayCreate();
        if (isNew && begun.size >= most) {
          told(refusal(`begun ${begun.size} counters within a minute`));
          return;
        }
        if (isNew) begun.add(counter);
        ask(told);
      });
    request(done, askWithinQuota, count);
  }

  const creates = (step: Operation) => !createsNothing(step, service.now);

  return {
    get self() {
      return service.self;
    },
    get now() {
      return service.now;
    },
    increment: (counter, amount, done) =>
      change(counter, always, done, (told) => service.increment(counter, amount, told)),
    step(counter, step, key, done) {
      // A key stores its answer, even a rejection.
      const mayCreate = () => key !== null || creates(step);
      change(counter, mayCreate, done, (told) => service.step(counter, step, key, told));
    },
    transact: (counter, steps, done) =>
      change<readonly Outcome[]>(
        counter,
        () => steps.some(creates),
        (outcomes) => done('type' in outcomes ? steps.map(() => outcomes) : outcomes),
        (told) => service.transact(counter, steps, told),
        steps.length,
      ),
    value: (counter, done) => service.value(counter, done),
    consistentValue: (counter, options, done) =>
      request(done, (told) => service.consistentValue(counter, options, told)),
    watch(counter, watcher) {
      if (taken.streams >= MAX_WATCHERS_PER_TOKEN) {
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
    list: (...args) => service.list(...args),
    page: (asked, done) => request(done, (told) => service.page(asked, told)),
    configure: (asked) => service.configure(asked),
    configuration: () => service.configuration(),
    readiness: () => service.readiness(),
    clockStatus: () => service.clockStatus(),
    isolation: () => service.isolation(),
    stats: () => service.stats(),
  };
}
