/** The specification's state for one counter. Its size is bounded, however long the trace is. */

import type { BatchedOperation } from '../../src/counter/keys.ts';
import {
  type AppliedBatch,
  type BatchNumber,
  type CounterState,
  compareNumbers,
  counts,
  lastAppliedBatch,
} from '../../src/counter/state.ts';
import {
  type Ballot,
  compareVotes,
  epochOf,
  highestVote,
  type NodeId,
  type VoteId,
} from '../../src/paxos/ballot.ts';
import { type Account, openAccount } from './accounts/account.ts';
import type { Epochs } from './epochs.ts';
import type { Part, Voted } from './names.ts';
import { demand, RuleViolation } from './violation.ts';

/** A vote that a proposer has sent in an accept. */
export interface Proposal extends VoteId {
  readonly name: string;
  readonly digest: string;
  /** Null if its base has been evicted. */
  readonly state: CounterState | null;
  /** The nodes that hold it durably. */
  readonly acceptors: Set<NodeId>;
  /** The nodes that have sent `accepted` for it. */
  readonly accepted: Set<NodeId>;
  isChosen: boolean;
}

/** The durable state of the counter at one node. */
export interface Disk {
  readonly promise: Ballot | null;
  readonly vote: Voted | null;
  readonly chosen: Voted | null;
  readonly sealed: Part | null;
  readonly open: Part | null;
}

/** A ballot that its proposer has not abandoned. */
export interface Leading {
  readonly ballot: Ballot;
  /** The vote that each acceptor has reported. */
  readonly promises: Map<NodeId, Voted | null>;
  isElected: boolean;
  /** The last proposal, or the base. */
  latest: Voted | null;
}

/** A batch that has been sealed. */
export interface Seal extends Part {
  /** The incarnation that last sealed it. */
  run: number;
  /** The part of its amount that was answered. */
  answered: bigint;
  /** The last result returned to a client. */
  lastResult: bigint | null;
}

/** A sealed batch of operations. */
export interface OperationSeal {
  readonly number: BatchNumber;
  readonly text: string;
  readonly operations: readonly BatchedOperation[];
  /** The indexes of the operations that were answered. */
  readonly answered: Set<number>;
}

export interface Round {
  reads: number;
  /** The highest chosen vote when the round began. */
  readonly floor: VoteId | null;
  /** Each node's last batch acknowledged with 202 when the round began. */
  readonly recorded: ReadonlyMap<NodeId, BatchNumber>;
}

/** One node's state for the counter. */
export interface Site {
  readonly node: NodeId;
  run: number;
  disk: Disk;
  /** A write that was handed to the store but is not known to be durable. */
  pending: Disk | null;
  /** A write that may be durable, because the node crashed before its flush was reported. */
  maybe: Disk | null;
  /** The highest ballot that it has prepared. */
  prepared: Ballot | null;
  /** The highest of its own ballots that it has durably promised. Other nodes see only those. */
  ownPromise: Ballot | null;
  leading: Leading | null;
  /** The highest ballot that it has reported as promised. */
  promised: Ballot | null;
  /** The highest vote that it has reported as accepted. */
  accepted: Voted | null;
  chosen: Voted | null;
  /** Its last reply to a transfer request, and the epoch of that reply. */
  reported: { readonly epoch: number; readonly vote: Voted | null } | null;
  shown: Voted | null;
  /** The result of its latest successful read. `state` is null if the checker no longer has it. */
  lastRead: { readonly isMissing: boolean; readonly state: CounterState | null } | null;
  /** The last sealed batches. */
  readonly seals: Seal[];
  readonly operationSeals: OperationSeal[];
  /** The highest number among the evicted batches. */
  forgotten: BatchNumber | null;
  /** The highest batch number acknowledged with 202. */
  recorded: BatchNumber | null;
  /** The amount in that batch that was acknowledged with 202. */
  recordedAmount: bigint;
  readonly rounds: Map<string, Round>;
  readonly account: Account;
}

/** A batch in a chosen state. */
interface CountedBatch {
  readonly number: BatchNumber;
  readonly total: bigint;
  /** The lowest slot of a chosen state that includes it. */
  slot: number;
}

const NOTHING: Disk = { promise: null, vote: null, chosen: null, sealed: null, open: null };

/** How many proposals and batches are kept. Events about older, evicted ones are accepted unchecked. */
const PROPOSALS = 128;
export const BATCHES = 8;

export class CounterSpec {
  readonly epochs: Epochs;
  readonly sites = new Map<NodeId, Site>();
  readonly proposals = new Map<string, Proposal>();
  /** The highest chosen vote. */
  chosen: Proposal | null = null;
  readonly #counted = new Map<NodeId, CountedBatch[]>();
  readonly #applied = new Map<NodeId, (AppliedBatch & { slot: number })[]>();
  /** Each node's highest committed batch number. Tracked here because states drop the nodes that are gone. */
  readonly #last = new Map<NodeId, BatchNumber>();
  /** The highest chosen vote in each epoch. */
  readonly #chosenIn = new Map<number, VoteId>();
  /** Proposals at or below this one may have been evicted. */
  #forgotten: VoteId | null = null;

  constructor(epochs: Epochs) {
    this.epochs = epochs;
  }

  /** The highest vote that was chosen before that epoch. */
  chosenBefore(epoch: number): VoteId | null {
    return highestVote([...this.#chosenIn].map(([its, vote]) => (its < epoch ? vote : null)));
  }

  site(node: NodeId): Site {
    const known = this.sites.get(node);
    if (known !== undefined) return known;
    const site: Site = {
      node,
      run: 0,
      disk: NOTHING,
      pending: null,
      maybe: null,
      prepared: null,
      ownPromise: null,
      leading: null,
      promised: null,
      accepted: null,
      chosen: null,
      reported: null,
      shown: null,
      lastRead: null,
      seals: [],
      operationSeals: [],
      forgotten: null,
      recorded: null,
      recordedAmount: 0n,
      rounds: new Map(),
      account: openAccount(),
    };
    this.sites.set(node, site);
    return site;
  }

  /** Null if the proposal has been evicted. */
  proposal(vote: Voted): Proposal | null {
    const proposal = this.proposals.get(vote.name);
    if (proposal === undefined) {
      if (compareVotes(this.#forgotten, vote) >= 0) return null;
      throw new RuleViolation('the vote was proposed', `no node proposed ${vote.name}`);
    }
    demand(
      vote.digest === null || vote.digest === proposal.digest,
      'a (ballot, slot) never carries two states',
      () => `${vote.name} was proposed with the state ${proposal.digest}, not ${vote.digest}`,
    );
    return proposal;
  }

  /** Like `proposal`, but also checks that it is chosen. */
  chosenProposal(vote: Voted): Proposal | null {
    const proposal = this.proposal(vote);
    demand(proposal?.isChosen !== false, 'the vote is chosen', () => {
      const acceptors = [...(proposal?.acceptors ?? [])].join(', ') || 'no node';
      return `${vote.name} is held by ${acceptors}, but a majority is ${this.epochs.majorityOf(vote)}`;
    });
    return proposal;
  }

  propose(proposal: Proposal): void {
    this.proposals.set(proposal.name, proposal);
    if (this.proposals.size > PROPOSALS) this.#forget();
  }

  /** Records that `node` durably holds the vote. A vote that a majority holds is chosen. */
  hold(node: NodeId, vote: Voted): void {
    const proposal = this.proposal(vote);
    if (proposal === null || !this.epochs.isVoter(node, vote)) return;
    proposal.acceptors.add(node);
    if (proposal.isChosen || proposal.acceptors.size < this.epochs.majorityOf(vote)) return;
    proposal.isChosen = true;
    const epoch = epochOf(vote.ballot);
    const { ballot, slot } = proposal;
    this.#chosenIn.set(epoch, highestVote([this.#chosenIn.get(epoch) ?? null, { ballot, slot }]) ?? vote);
    const { chosen } = this;
    if (chosen !== null) {
      const [lower, higher] = compareVotes(chosen, proposal) < 0 ? [chosen, proposal] : [proposal, chosen];
      checkExtends(lower, higher, this.epochs.goneIn(higher));
    }
    if (compareVotes(proposal, chosen) > 0) this.chosen = proposal;
    this.#count(proposal);
  }

  /** Whether a chosen state includes `origin`'s batch with that number. */
  isCounted(origin: NodeId, number: BatchNumber): boolean {
    const last = this.#last.get(origin);
    return last !== undefined && compareNumbers(number, last) <= 0;
  }

  /** Null if the batch is not committed or has been evicted. */
  counted(origin: NodeId, number: BatchNumber): CountedBatch | null {
    const batches = this.#counted.get(origin) ?? [];
    return batches.find((batch) => compareNumbers(batch.number, number) === 0) ?? null;
  }

  /** Null if the batch has been evicted. */
  operationsApplied(
    origin: NodeId,
    number: BatchNumber,
  ): (AppliedBatch & { readonly slot: number }) | null | 'never' {
    const batches = this.#applied.get(origin) ?? [];
    const found = batches.find((batch) => compareNumbers(batch.number, number) === 0);
    if (found !== undefined) return found;
    const [first] = batches;
    return first !== undefined && compareNumbers(number, first.number) < 0 ? null : 'never';
  }

  #count({ state, slot }: Proposal): void {
    if (state === null) return;
    for (const counted of state.ops?.batches ?? []) {
      const { origin } = counted;
      const batches = this.#applied.get(origin) ?? [];
      const known = batches.find(({ number }) => compareNumbers(number, counted.number) === 0);
      if (known !== undefined) known.slot = Math.min(known.slot, slot);
      else batches.push({ ...counted, slot });
      batches.sort((a, b) => compareNumbers(a.number, b.number));
      if (batches.length > BATCHES) batches.shift();
      this.#applied.set(origin, batches);
    }
    for (const [origin, { number, total }] of state.origins) {
      const last = this.#last.get(origin);
      if (last === undefined || compareNumbers(number, last) > 0) this.#last.set(origin, number);
      const known = this.counted(origin, number);
      if (known !== null) {
        known.slot = Math.min(known.slot, slot);
        continue;
      }
      const batches = this.#counted.get(origin) ?? [];
      batches.push({ number, total, slot });
      if (batches.length > BATCHES) batches.shift();
      this.#counted.set(origin, batches);
    }
  }

  /**
   * Evicts proposals below the highest chosen vote that are on no disk. Only a far-behind node would need
   * them.
   */
  #forget(): void {
    const needed = new Set<string>();
    for (const { disk, pending, maybe, chosen, leading } of this.sites.values()) {
      for (const one of [disk, pending, maybe])
        needed.add(one?.vote?.name ?? '').add(one?.chosen?.name ?? '');
      needed.add(chosen?.name ?? '').add(leading?.latest?.name ?? '');
    }
    for (const proposal of this.proposals.values()) {
      if (this.proposals.size <= PROPOSALS / 2) return;
      if (compareVotes(proposal, this.chosen) >= 0 || needed.has(proposal.name)) continue;
      this.proposals.delete(proposal.name);
      const { ballot, slot } = proposal;
      if (compareVotes(proposal, this.#forgotten) > 0) this.#forgotten = { ballot, slot };
    }
  }
}

/** Whether the batch number is old enough to have been evicted. */
export function isForgotten({ forgotten }: Site, number: BatchNumber): boolean {
  return forgotten !== null && compareNumbers(number, forgotten) <= 0;
}

function isApplied(state: CounterState, { origin, number }: AppliedBatch): boolean {
  const last = lastAppliedBatch(state, origin);
  return last !== undefined && compareNumbers(number, last.number) <= 0;
}

/** Checks that chosen states form a chain: the higher one includes everything in the lower one. */
function checkExtends(lower: Proposal, higher: Proposal, gone: readonly NodeId[]): void {
  const [before, after] = [lower.state, higher.state];
  if (before === null || after === null) return;
  const isCounted = [...before.origins].every(
    ([origin, { number }]) => gone.includes(origin) || counts(after, origin, number),
  );
  const areApplied = (before.ops?.batches ?? []).every(
    (batch) => gone.includes(batch.origin) || isApplied(after, batch),
  );
  const mayFall = after.ops !== undefined;
  demand(
    isCounted && areApplied && (mayFall || before.total <= after.total),
    'chosen states form a chain',
    () => `${higher.name} does not extend ${lower.name}`,
  );
}
