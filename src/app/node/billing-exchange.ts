/**
 * Tells the other members which counters this node bills, and keeps writes from going unbilled here. What it learns is saved,
 * because the node may restart without its policy file while it is cut off.
 */

import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as z from 'zod';
import type { Clock } from '../../base/clock.ts';
import { parseJson } from '../../base/json.ts';
import { ticks } from '../../base/limits.ts';
import { explain } from '../../base/observe/explain.ts';
import type { Log } from '../../base/observe/log.ts';
import { throttled } from '../../base/observe/throttle.ts';
import { MEMORY } from '../../base/runtime/memory.ts';
import { PRIVATE_MODE } from '../../base/runtime/private-file.ts';
import {
  type ApplicationMessage,
  majority,
  memberNamed,
  membersOf,
  type NodeId,
} from '../../consensus/index.ts';
import { outlineSchema } from '../../counter/policy/outline.ts';
import type { Policies } from '../../counter/policy/policies.ts';
import type { CheckResult, WaitingWrite } from '../../service/api/checks.ts';
import { countersOf } from '../../service/api/creations.ts';
import type { Unavailable, WriteRequest } from '../../service/api/execute.ts';
import { PEER_MESSAGES } from '../../service/api/peer-messages.ts';
import { OVERLOADED, unavailable } from '../../service/api/reasons.ts';
import { ClusterBilling, type Knowledge, knowledgeSchema, orphansSchema } from './cluster-billing.ts';
import { type ClusterNode, ISOLATION_GRACE_TICKS } from './cluster-node.ts';

/** How often it repeats a message that has got no reply, or a save that has failed. */
const RETRY_TICKS = ticks(250);
const FILE_NAME = 'cluster-policies.json';

const UNINFORMED = 'this node has not yet compared its policies with those of the other nodes';
const GAP_ADVICE =
  'The node is not ready, and rejects writes that could go unbilled. This passes once every node has the policy with history, or none has. See docs/reference/policy-file.md#every-node-must-bill.';
const UNSAVED_ADVICE = 'The node keeps trying. Check the disk.';
const UNREAD_ADVICE = 'The node learns them again from the other nodes.';

/** A message that isn't a reply asks for one with the same `serial`, because the links may drop either. */
const messageSchema = z.object({
  serial: z.int(),
  isReply: z.boolean(),
  outline: outlineSchema,
  orphans: orphansSchema,
});

interface Host {
  readonly policies: Policies | null;
  readonly node: Pick<ClusterNode, 'id' | 'membership' | 'core' | 'isConnecting' | 'addressOf'> & {
    readonly links: Pick<ClusterNode['links'], 'alive' | 'helloResults' | 'sendApplicationMessage'>;
  };
}

export class BillingExchange {
  readonly #host: () => Host;
  readonly #file: string;
  readonly #log: Log;
  readonly #throttledLog: Log;
  readonly #billing: ClusterBilling;
  /** The peers that have sent nothing since their link came up. */
  readonly #unheard = new Set<NodeId>();
  /** The peers that have sent something since this node started. */
  readonly #met = new Set<NodeId>();
  /** The peers that have not confirmed the message with `#serial`. */
  readonly #untold = new Set<NodeId>();
  /** The writes that wait for the first messages of a majority, in order of arrival. */
  readonly #waiting: { readonly deadline: number; readonly write: WaitingWrite }[] = [];
  #serial = 0;
  #ticks = 0;
  #isSaved = true;
  #loggedGap: string | null = null;

  constructor(host: () => Host, directory: string, log: Log, clock: Clock) {
    this.#host = host;
    this.#file = join(directory, FILE_NAME);
    this.#log = log;
    this.#throttledLog = throttled(log, { clock });
    this.#billing = new ClusterBilling(this.#read(), (node) => host().node.addressOf(node));
  }

  /** Why the node must not report that it is ready, or null. */
  get obstacle(): string | null {
    return this.#current().gap?.reason ?? (this.#isUninformed() ? UNINFORMED : null);
  }

  /** See `NodeService.billing`. */
  refusal(counter: string): Unavailable | null {
    const reason = this.#current().whyUnbilled(counter);
    return reason === null ? null : { type: 'unavailable', reason, policyError: 'plan-unknown' };
  }

  /** See `NodeService.billing`. */
  get isInformed(): boolean {
    return !this.#isUninformed() && !this.#host().node.isConnecting;
  }

  /** See `NodeService.billing`. An import into a cluster that serves must not take it out of service. */
  restored(counter: string): void {
    if (this.#isRestoring && this.#current().adopt(counter)) this.#changed();
  }

  /** Rejects a write that could go unbilled. A restore adds no usage, and is the only writer while it runs. */
  admit(write: WaitingWrite): CheckResult {
    const mayDecide = this.#waiting.length === 0 && this.isInformed;
    if ((mayDecide && this.#current().isAgreed) || this.#isRestoring) return 'passed';
    if (mayDecide) return this.#refusalOf(write.request) ?? 'passed';
    if (this.#waiting.length >= MEMORY.requests) return OVERLOADED;
    this.#waiting.push({ deadline: this.#ticks + ISOLATION_GRACE_TICKS + 1, write });
    return 'waiting';
  }

  linkUp(peer: NodeId): void {
    this.#unheard.add(peer);
    this.#untold.add(peer);
    this.#send(peer, this.#serial, false);
  }

  /** Throws a MalformedError. */
  receive(from: NodeId, { payload }: ApplicationMessage): void {
    const { serial, isReply, outline, orphans } = parseJson(messageSchema, 'policies', payload.toString());
    const billing = this.#current();
    const changes = [billing.learn(from, outline), ...orphans.map((name) => billing.adopt(name))];
    if (changes.includes(true)) this.#save();
    this.#unheard.delete(from);
    this.#met.add(from);
    if (!isReply) this.#send(from, serial, true);
    else if (serial === this.#serial) this.#untold.delete(from);
    this.#release();
  }

  /** Call this every TICK_MS. */
  tick(): void {
    this.#ticks += 1;
    const billing = this.#current();
    if (this.#ticks % RETRY_TICKS === 0) this.#review(billing);
    this.#release();
  }

  /** With the policies that are in effect, which a reload may just have replaced. */
  #current(): ClusterBilling {
    if (this.#billing.use(this.#host().policies)) this.#changed();
    return this.#billing;
  }

  get #isRestoring(): boolean {
    return this.#host().node.core?.members.isRestoring === true;
  }

  /** Whether a write could reach a majority, although this node is still waiting to hear what the others bill. */
  #isUninformed(): boolean {
    const { core } = this.#host().node;
    if (core === null || (this.#unheard.size === 0 && core.status.age >= ISOLATION_GRACE_TICKS)) return false;
    if (!core.status.hasMajority) return false;
    return (
      (this.#unheard.size > 0 && this.#heardMajority() === null) ||
      (core.status.age < ISOLATION_GRACE_TICKS && this.#expectsPeer)
    );
  }

  /** Whether a voter has answered a hello, but sent nothing yet. In a new cluster, it may be the only one with the policy file. */
  get #expectsPeer(): boolean {
    const { membership, links } = this.#host().node;
    if (membership === null) return false;
    return membersOf(membership).voters.some(
      ({ name, address }) =>
        name !== membership.self &&
        !this.#met.has(name) &&
        typeof links.helloResults.get(address) === 'string',
    );
  }

  /** The peers whose current policies this node knows, or null unless they and it are a majority. */
  #heardMajority(): ReadonlySet<NodeId> | null {
    const { membership, links } = this.#host().node;
    if (membership === null) return null;
    const heard = links.alive().difference(this.#unheard);
    const { voters } = membersOf(membership);
    const known = voters.filter(({ name }) => name === membership.self || heard.has(name));
    return known.length >= majority(voters.length) ? heard : null;
  }

  #refusalOf(request: WriteRequest): Unavailable | null {
    let refusal: Unavailable | null = null;
    for (const counter of countersOf(request)) refusal ??= this.refusal(counter);
    return refusal;
  }

  #release(): void {
    const waiting = this.#waiting;
    if (waiting.length === 0) return;
    const { isInformed } = this;
    const due = isInformed ? -1 : waiting.findIndex(({ deadline }) => deadline > this.#ticks);
    // A node that has failed to connect treats the write as it does any other without a majority.
    for (const { write } of waiting.splice(0, due < 0 ? waiting.length : due)) {
      const failure =
        this.#refusalOf(write.request) ?? (this.#isUninformed() ? unavailable(UNINFORMED) : null);
      if (failure === null) write.admit();
      else write.complete(failure);
    }
  }

  /** Forgets what is outdated, repeats what may have been lost, and logs a new gap. */
  #review(billing: ClusterBilling): void {
    const { membership, links } = this.#host().node;
    if (membership === null) return;
    const alive = links.alive();
    for (const peers of [this.#unheard, this.#untold])
      for (const peer of peers) if (!alive.has(peer)) peers.delete(peer);
    for (const peer of this.#untold) this.#send(peer, this.#serial, false);
    const hasLeft = billing.keepOnly((node) => alive.has(node) || memberNamed(membership, node) !== null);
    const heard = billing.isAgreed || this.#unheard.size > 0 ? null : this.#heardMajority();
    if ((heard !== null && billing.overruleAbsent(heard)) || hasLeft || !this.#isSaved) this.#save();
    const { gap } = billing;
    if (gap !== null && gap.reason !== this.#loggedGap)
      this.#log('warn', 'policy missing', { reason: gap.reason, ...gap.fields, advice: GAP_ADVICE });
    this.#loggedGap = gap?.reason ?? null;
  }

  #changed(): void {
    this.#save();
    this.#serial += 1;
    for (const peer of this.#host().node.links.alive()) {
      this.#untold.add(peer);
      this.#send(peer, this.#serial, false);
    }
  }

  #send(to: NodeId, serial: number, isReply: boolean): void {
    const { outline, knowledge } = this.#current();
    const payload = Buffer.from(JSON.stringify({ serial, isReply, outline, orphans: knowledge.orphans }));
    this.#host().node.links.sendApplicationMessage(to, { kind: PEER_MESSAGES.billing, payload });
  }

  #read(): Knowledge {
    try {
      if (existsSync(this.#file)) return knowledgeSchema.parse(JSON.parse(readFileSync(this.#file, 'utf8')));
    } catch (error) {
      this.#log('warn', 'cluster policies not read', { reason: explain(error), advice: UNREAD_ADVICE });
    }
    return { members: {}, orphans: [] };
  }

  /** It blocks, so that a reply confirms what is on the disk. Policies rarely change. */
  #save(): void {
    const [file, { knowledge }] = [this.#file, this.#billing];
    try {
      if (Object.keys(knowledge.members).length + knowledge.orphans.length === 0)
        rmSync(file, { force: true });
      else {
        writeFileSync(`${file}.new`, JSON.stringify(knowledge), { flush: true, mode: PRIVATE_MODE });
        renameSync(`${file}.new`, file);
      }
      this.#isSaved = true;
    } catch (error) {
      this.#isSaved = false;
      this.#throttledLog('warn', 'cluster policies not saved', {
        reason: explain(error),
        advice: UNSAVED_ADVICE,
      });
    }
  }
}
