import type { NodeId } from '../../src/paxos/ballot.ts';
import { ballotText, type CounterEvent } from '../../src/trace/events.ts';
import type { Accounts } from './accounts/account.ts';
import { originAccounts } from './accounts/origin.ts';
import { checkRoundCompletes, readerAccounts } from './accounts/reader.ts';
import { replicaAccounts } from './accounts/replica.ts';
import { Epochs } from './epochs.ts';
import type { CounterLine, Line, SourceLine } from './line.ts';
import { acceptorRules } from './rules/acceptor.ts';
import { diskRules, wordsOf } from './rules/disk.ts';
import { operationRules } from './rules/operations.ts';
import { originRules } from './rules/origin.ts';
import { proposerRules } from './rules/proposer.ts';
import { readerRules } from './rules/reader.ts';
import type { Rules } from './rules/rule.ts';
import { Runs } from './runs.ts';
import { CounterSpec, type Site } from './state.ts';
import { Contradiction, demand, RuleViolation } from './violation.ts';

const RULES: Rules<CounterEvent['event']> = {
  ...diskRules,
  ...acceptorRules,
  ...proposerRules,
  ...originRules,
  ...operationRules,
  ...readerRules,
};

const ACCOUNTS: readonly Accounts[] = [replicaAccounts, originAccounts, readerAccounts];

/** How many events per node a violation report shows. */
const LAST_EVENTS = 6;

export interface Violation {
  readonly guard: string;
  readonly detail: string;
  /** Null at the end of the trace. */
  readonly event: SourceLine | null;
  /** The state of the specification, line by line. */
  readonly state: readonly string[];
  /** The counter's most recent events, including the rejected one. */
  readonly last: readonly string[];
}

export interface Summary {
  readonly events: number;
  readonly counters: number;
  readonly chosen: number;
  /** The number of runs without an `ended` event. */
  readonly crashes: number;
}

interface Traced {
  readonly spec: CounterSpec;
  readonly last: Map<NodeId, string[]>;
}

/** Replays a merged trace, tracking each counter separately, until an event violates the specification. */
export class Checker {
  readonly #counters = new Map<string, Traced>();
  readonly #runs = new Runs();
  readonly #epochs = new Epochs();
  readonly #onEvent: (line: Line) => void;
  #events = 0;
  #chosen = 0;

  /** `onEvent` is called for each event that is allowed. */
  constructor(onEvent: (line: Line) => void = () => {}) {
    this.#onEvent = onEvent;
  }

  get summary(): Summary {
    const { crashes } = this.#runs;
    return { events: this.#events, counters: this.#counters.size, chosen: this.#chosen, crashes };
  }

  /** Wraps one node's trace in completeness checks. Merge the results and pass each event to `step`. */
  follow(trace: Iterable<SourceLine>): Iterator<SourceLine> {
    return this.#runs.follow(trace);
  }

  /** Null if the event is allowed. */
  step(placed: SourceLine): Violation | null {
    const { line, violation: flagged } = placed;
    this.#events += 1;
    let traced: Traced | null = null;
    try {
      if (flagged !== undefined) throw flagged;
      if (line === null) throw new RuleViolation('well-formed', 'the line is not an event');
      if (line.event === 'started')
        this.#epochs.enter(line.node, {
          epoch: 1,
          nodes: line.nodes,
          leavers: [],
          drained: [],
          before: [],
          gone: [],
        });
      else if (line.event === 'entered') this.#epochs.enter(line.node, line);
      if (isAboutCounter(line)) {
        this.#epochs.confirm(line.node);
        traced = this.#traced(line.counter);
        remember(traced, line.node, placed.text);
        this.#apply(traced.spec, line);
      }
      this.#onEvent(line);
      return null;
    } catch (error) {
      return violation(error, placed, traced);
    }
  }

  end(mayBeCut: boolean): Violation | null {
    try {
      this.#runs.end(mayBeCut);
      return null;
    } catch (error) {
      return violation(error, null, null);
    }
  }

  #traced(counter: string): Traced {
    const known = this.#counters.get(counter);
    if (known !== undefined) return known;
    const traced = { spec: new CounterSpec(this.#epochs), last: new Map() };
    this.#counters.set(counter, traced);
    return traced;
  }

  #apply(spec: CounterSpec, line: CounterLine): void {
    const site = spec.site(line.node);
    if (site.run !== line.incarnation) restart(site, line);
    checkRoundCompletes(site.account, line);
    const { chosen } = spec;
    applyRule(spec, site, line);
    if (spec.chosen !== chosen) this.#chosen += 1;
  }
}

function applyRule<E extends CounterEvent['event']>(
  spec: CounterSpec,
  site: Site,
  line: Extract<CounterLine, { readonly event: E }>,
): void {
  const rules: Rules<E> = RULES;
  rules[line.event as E](spec, site, line);
  for (const accounts of ACCOUNTS) {
    const checks: Partial<Rules<E>> = accounts;
    checks[line.event as E]?.(spec, site, line);
  }
}

/** After a restart, a node has only its durable state. */
function restart(site: Site, { event, incarnation }: CounterLine): void {
  demand(
    event === 'loaded',
    'a counter is read from disk first',
    () => `this is its first event in incarnation ${incarnation}`,
  );
  site.run = incarnation;
  site.maybe = site.pending ?? site.maybe;
  site.pending = null;
  site.rounds.clear();
  site.account.completing = null;
}

function isAboutCounter(line: Line): line is CounterLine {
  return line.counter !== undefined;
}

function remember({ last }: Traced, node: NodeId, text: string): void {
  const events = last.get(node) ?? [];
  events.push(text);
  if (events.length > LAST_EVENTS) events.shift();
  last.set(node, events);
}

function violation(error: unknown, event: SourceLine | null, traced: Traced | null): Violation {
  if (!(error instanceof RuleViolation)) throw error;
  const { guard, message: detail } = error;
  const last = traced === null ? [] : [...traced.last.values()].flat();
  const state = traced === null ? [] : stateWords(traced.spec);
  if (event !== null && error instanceof Contradiction)
    return { guard, detail, event: { ...event, violation: error }, state, last };
  return { guard, detail, event, state, last };
}

function stateWords({ chosen, sites }: CounterSpec): string[] {
  const ballot = ({ leading }: Site) =>
    leading === null ? 'none' : `${ballotText(leading.ballot)}${leading.isElected ? ', elected' : ''}`;
  return [
    `highest chosen: ${chosen === null ? 'none' : `${chosen.name}#${chosen.digest} = ${chosen.state?.total ?? '?'}`}`,
    ...[...sites.values()].map(
      (site) =>
        `${site.node} in incarnation ${site.run}: ${wordsOf(site.disk)}${site.pending === null ? '' : ` (being written: ${wordsOf(site.pending)})`}; ` +
        `its own ballot: ${ballot(site)}; accepted: ${site.accepted?.name ?? 'none'}; learned: ${site.chosen?.name ?? 'none'}`,
    ),
  ];
}
