import { setTimeout as pause } from 'node:timers/promises';
import type { Cut } from '../../testbed/network/network.ts';
import { SeededRandom } from '../../testbed/random.ts';
import { Load } from '../history/load.ts';
import { InvariantViolation } from '../history/operation.ts';
import { examine } from '../history/verdict.ts';
import { Deployment } from './deployment.ts';
import { type Availability, availability } from './measures.ts';
import { HOT, type Scenario } from './scenarios/scenario.ts';
import { type Expectation, type Recovery, Stage } from './stage.ts';

export interface RunOptions {
  readonly tarball: string;
  readonly seed: number;
  /** Defaults to the scenario's own size. */
  readonly nodes?: number;
  readonly cut: Cut;
  readonly scale: number;
}

/** A snapshot of resource usage across all instances. */
export interface Sample {
  /** Seconds since the load started. */
  readonly seconds: number;
  /** The memory of the largest instance. */
  readonly rssBytes: number;
  /** The highest number of open file descriptors of any instance. */
  readonly fds: number;
  readonly diskBytes: number;
}

export interface Report extends Omit<RunOptions, 'tarball'> {
  readonly scenario: string;
  readonly nodes: number;
  readonly seconds: number;
  /** Empty if the cluster behaved correctly. */
  readonly violations: readonly string[];
  readonly counts: Readonly<Record<string, number>>;
  readonly availability: readonly Availability[];
  readonly recoveries: readonly Recovery[];
  readonly expectations: readonly (Omit<Expectation, 'measure'> & { readonly measured: number })[];
  /** Milliseconds from the end of the load until local reads agreed on all nodes. */
  readonly agreedWithin: number;
  readonly samples: readonly Sample[];
  /** Each instance's log, if there were violations. */
  readonly logs: readonly string[];
}

const COUNTERS = [HOT, ...Array.from({ length: 7 }, (_, i) => `stock-${i + 1}`)];
/** Readers are separate clients, so that a blocked consistent read does not hold up writes. */
const MIXES = [
  { reads: 0, values: 0.1 },
  { reads: 0, values: 0.1 },
  { reads: 0.8, values: 0.2 },
];
/** Milliseconds between a client's operations. */
const PACE = 20;
const SAMPLE_INTERVAL_MS = 1_000;

/** Sets up the cluster, runs the scenario, checks the results, and cleans up. */
export async function runScenario(scenario: Scenario, options: RunOptions): Promise<Report> {
  const { tarball, seed, cut, scale, nodes = scenario.nodes } = options;
  const began = performance.now();
  const random = new SeededRandom(seed);
  const { late = 0, spare = 0, changesMembers = spare > 0 } = scenario;
  // The trace checker does not model membership changes.
  const deployment = await Deployment.create(tarball, nodes, { isTraced: !changesMembers });
  const members = deployment.instances.slice(0, nodes - spare);
  const load = new Load({
    targets: deployment.instances,
    clients: MIXES.length * nodes,
    mixes: MIXES,
    counters: COUNTERS,
    seed,
    pinned: true,
    pace: PACE,
    ...scenario.load,
  });
  const stage = new Stage({ deployment, members, load, random, cut, scale });
  const violations: string[] = [];
  const sampler = new Sampler(deployment);
  try {
    await Promise.all(deployment.instances.slice(nodes - spare).map((instance) => instance.start()));
    await deployment.open(members.slice(0, members.length - late), members);
    await scenario.prepare?.(stage);
    load.start();
    sampler.start();
    try {
      await scenario.run(stage);
    } catch (error) {
      violations.push(describeError(error));
    }
    stage.endPhase();
    await load.stop();
    const verdict = await examine(stage.members, load);
    violations.push(...verdict.violations);
    const samples = await sampler.stop();
    violations.push(...(await deployment.examineTraces(load.operations)));
    const seen = stage.phases.flatMap((phase) => availability(load.operations, phase));
    const expectations = violations.length > 0 ? [] : stage.expectations;
    return {
      scenario: scenario.name,
      nodes,
      seed,
      cut,
      scale,
      seconds: (performance.now() - began) / 1_000,
      violations,
      counts: Object.fromEntries(verdict.counts),
      availability: seen,
      recoveries: stage.recoveries,
      expectations: expectations.map(({ measure, ...expectation }) => ({
        ...expectation,
        measured: measure(seen),
      })),
      agreedWithin: verdict.agreedWithin,
      samples,
      logs:
        violations.length === 0
          ? []
          : await Promise.all(deployment.instances.map((one) => deployment.log(one))),
    };
  } finally {
    await load.stop();
    await sampler.stop();
    await deployment.remove();
  }
}

/** An InvariantViolation is a test result. Any other error is a problem with the harness or the machine. */
function describeError(error: unknown): string {
  if (error instanceof InvariantViolation) return error.message;
  throw error;
}

/** Samples process and disk usage once per second. */
class Sampler {
  readonly #deployment: Deployment;
  readonly #samples: Sample[] = [];
  readonly #stopping = new AbortController();
  #watching: Promise<void> = Promise.resolve();

  constructor(deployment: Deployment) {
    this.#deployment = deployment;
  }

  start(): void {
    this.#watching = this.#watch();
  }

  async stop(): Promise<readonly Sample[]> {
    this.#stopping.abort();
    await this.#watching;
    return this.#samples;
  }

  async #watch(): Promise<void> {
    const start = performance.now();
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      const usages = await Promise.all(this.#deployment.instances.map((instance) => instance.usage()));
      this.#samples.push({
        seconds: (performance.now() - start) / 1_000,
        rssBytes: Math.max(...usages.map((usage) => usage?.rssBytes ?? 0)),
        fds: Math.max(...usages.map((usage) => usage?.fds ?? 0)),
        diskBytes: await this.#deployment.diskBytes(),
      });
      await pause(SAMPLE_INTERVAL_MS, undefined, { signal }).catch(() => {});
    }
  }
}
