/** Counts the requests of clients and their outcomes, since the node started. */
import { Histogram } from '../observe/histogram.ts';
import type { CounterService, Outcome } from './service.ts';

type Done = (outcome: Outcome) => void;

/** The requests of one protocol. A request that is malformed does not get here. */
export class ProtocolMetrics {
  /** Increments and all other changes, by outcome. */
  readonly changes = { counted: 0, recorded: 0, refused: 0, 'not-counted': 0, unknown: 0 };
  readonly reads = { local: { answered: 0, failed: 0 }, linearizable: { answered: 0, failed: 0 } };
  readonly changeTimes = new Histogram();
  /** The durations of linearizable reads. */
  readonly readTimes = new Histogram();
  /** Changes and linearizable reads that have no answer yet. */
  waiting = 0;
}

export class Metrics {
  readonly http = new ProtocolMetrics();
  readonly redis = new ProtocolMetrics();
  /** Writes to the journal, each with its flush. */
  readonly flushTimes = new Histogram();
  journalBytes = 0;
}

/** Wraps the service, and counts the requests of one protocol in `tally`. */
export function metered(service: CounterService, tally: ProtocolMetrics): CounterService {
  const { changes, reads, changeTimes, readTimes } = tally;
  const change = (done: Done, requests: number): Done => {
    const began = performance.now();
    tally.waiting += requests;
    return (outcome) => {
      tally.waiting -= requests;
      changes[resultOf(outcome)] += requests;
      changeTimes.add((performance.now() - began) / 1_000, requests);
      done(outcome);
    };
  };
  return {
    get self() {
      return service.self;
    },
    get now() {
      return service.now;
    },
    increment: (counter, amount, done) => service.increment(counter, amount, change(done, 1)),
    step: (counter, step, key, done) =>
      service.step(counter, step, key, change(done, step.type === 'add' ? (step.times ?? 1) : 1)),
    transact(counter, steps, done) {
      const meters = steps.map(() => change(() => {}, 1));
      service.transact(counter, steps, (outcomes) => {
        for (const [at, outcome] of outcomes.entries()) meters[at]?.(outcome);
        done(outcomes);
      });
    },
    value(counter, done) {
      service.value(counter, (outcome) => {
        reads.local[outcome.type === 'read' ? 'answered' : 'failed'] += 1;
        done(outcome);
      });
    },
    consistentValue(counter, options, done) {
      const began = performance.now();
      tally.waiting += 1;
      service.consistentValue(counter, options, (outcome) => {
        tally.waiting -= 1;
        reads.linearizable[outcome.type === 'read' ? 'answered' : 'failed'] += 1;
        readTimes.add((performance.now() - began) / 1_000);
        done(outcome);
      });
    },
    watch: (counter, watcher) => service.watch(counter, watcher),
    list: (...args) => service.list(...args),
    page: (request, done) => service.page(request, done),
    configure: (request) => service.configure(request),
    configuration: () => service.configuration(),
    readiness: () => service.readiness(),
    clockStatus: () => service.clockStatus(),
    isolation: () => service.isolation(),
    stats: () => service.stats(),
  };
}

/** The outcome under the name that the field `Counter-Outcome` gives it. */
function resultOf(outcome: Outcome): keyof ProtocolMetrics['changes'] {
  switch (outcome.type) {
    case 'applied':
      return outcome.result.type === 'counted' ? 'counted' : 'refused';
    case 'keyed': {
      const { verdict } = outcome;
      if (verdict.type === 'answered') return verdict.answer.type === 'counted' ? 'counted' : 'refused';
      return verdict.type === 'other content' ? 'not-counted' : 'unknown';
    }
    case 'unavailable':
      return 'not-counted';
    case 'read':
      throw new TypeError('a change is not answered as a read');
    default:
      return outcome.type;
  }
}
