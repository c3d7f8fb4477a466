/**
 * Deletes or erases all counters under a prefix. Each gets the operation of `DELETE /counter/NAME`, so policies, keys and the
 * audit trail apply as they do there. It is not atomic, and a repeat continues with what is left.
 */

import type { Socket } from 'node:net';
import { COUNTERS_PER_BATCH, LISTED_PER_TURN, MAX_INCREMENT_BODY } from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import { DELETE } from '../../../counter/ops/delete.ts';
import { ERASE } from '../../../counter/ops/erase.ts';
import { tokenOf } from '../../../service/api/audit.ts';
import type { Result, Unavailable } from '../../../service/api/execute.ts';
import type { KeyName } from '../../../service/api/keys.ts';
import { isReplay, outcomeOf, promisedOutcome, withoutAssurance } from '../../../service/api/outcome.ts';
import { OVERLOADED, unavailable } from '../../../service/api/reasons.ts';
import type { Listing } from '../../../service/api/service.ts';
import { authorize } from '../authorization.ts';
import { invalid } from '../errors.ts';
import { DELETE_PREFIX_DOCS } from '../openapi/delete-prefix.ts';
import { flag } from '../query.ts';
import { type HttpResponse, problem, withOutcome } from '../response.ts';
import { type Call, perApp, type Route } from '../route.ts';
import { ERASES } from './counters.ts';
import { gated, sliceSize } from './gated.ts';
import { keyOf } from './keys.ts';
import { AFTER, checkSelection, namesInUse, PREFIX, scanning } from './lists.ts';
import { deleteResponse, operationRequest, writeResponse } from './operations.ts';
import { PAGED, scanBudget } from './paging.ts';
import { NOTE, noted } from './parameters.ts';
import { RoundRobin } from './round-robin.ts';
import { byNode } from './values.ts';

/** How many names a response shows, so that a person can tell whether the prefix is the right one. */
const EXAMPLES = 5;

const DRY_RUN = flag('dryRun', 'Only counts the counters, and checks that the token may delete them.');

export const deletePrefixRoute: Route = {
  method: 'DELETE',
  path: '/counters',
  summary: 'Delete all counters under a prefix',
  permission: 'add',
  scope: PREFIX,
  parameters: [
    // If the document marked it as required, an API explorer would fill in the example, and one click would delete those counters.
    { ...PREFIX, description: `${PREFIX.description} It is required, and must not be empty.` },
    DRY_RUN,
    ERASES,
    NOTE,
    PAGED,
    AFTER,
  ],
  // Its steps pass the gate one by one.
  cost: null,
  maxBody: () => MAX_INCREMENT_BODY,
  form: 'json',
  docs: DELETE_PREFIX_DOCS,
  async handle(call, { req }, body) {
    const prefix = call.args.get(PREFIX) ?? '';
    if (prefix === '') throw invalid('prefix is required, because an empty one would delete every counter');
    if (body.length > 0)
      throw invalid('the body must be empty, because only the prefix selects the counters');
    // The response has names.
    authorize(call.client, 'read', prefix);
    if (call.args.has(ERASES)) authorize(call.client, 'assign', prefix);
    const deletion = new Deletion(call, req.socket);
    const response = await scanning(call, (turns) => deletion.run(turns));
    return response.outcome === undefined ? withOutcome(response, deletion.outcomeOf(OVERLOADED)) : response;
  },
};

/** A node runs one step at a time, however many deletions it has. */
const stepsOf = perApp(() => ({ turns: new RoundRobin(), isBusy: false }));

interface Tally {
  matched: number;
  customers: number;
  examples: string[];
  next: string | null;
}

type Failure = Result<'operations'>;

class Deletion {
  readonly #call: Call;
  readonly #socket: Socket;
  readonly #prefix: string;
  readonly #key: KeyName | null;
  /** How many counters this request has deleted, or may have. */
  #touched = 0;

  constructor(call: Call, socket: Socket) {
    this.#call = call;
    this.#socket = socket;
    this.#prefix = call.args.get(PREFIX) ?? '';
    this.#key = keyOf(call.raw.fields.headers, call.app.service);
  }

  async run(turns: RoundRobin): Promise<HttpResponse> {
    const { app, args, client } = this.#call;
    const isDryRun = args.has(DRY_RUN);
    // This node's list could otherwise lack a counter that another node has acknowledged. No write is as old as the time 0.
    const caughtUp = await new Promise<Result<'finalize'>>((done) =>
      client.limit(app)({ type: 'finalize', time: 0 }, done),
    );
    if (caughtUp.type === 'unavailable') return this.#failed(caughtUp);
    checkSelection(this.#call);
    // A token that may delete only some of the counters should delete none.
    const needsCheck = !isDryRun && !args.has(PAGED) && !client.may('assign', this.#prefix);
    const checked = needsCheck ? await this.#scan(turns, true) : null;
    const tally = checked !== null && 'type' in checked ? checked : await this.#scan(turns, isDryRun);
    if ('type' in tally) return this.#failed(tally);
    return {
      status: 200,
      headers: byNode(app.service.self),
      text: `${tally.matched}${tally.next === null ? '' : ` ${encodeURIComponent(tally.next)}`}\n`,
      json: { ...tally },
      outcome: isDryRun ? 'not-counted' : 'counted',
    };
  }

  async #scan(turns: RoundRobin, isDryRun: boolean): Promise<Tally | Failure> {
    const { app, args } = this.#call;
    const tally: Tally = { matched: 0, customers: 0, examples: [], next: args.get(AFTER) || null };
    const hasTime = scanBudget(args.has(PAGED), app.service.clock);
    const size = isDryRun ? LISTED_PER_TURN : sliceSize(this.#call);
    for (;;) {
      await turns.next(this.#socket);
      const page = app.service.list(tally.next, size, this.#prefix);
      if (page.type === 'unavailable') return page;
      const names = namesInUse(page);
      const failure = this.#obstacle(page, names) ?? (isDryRun ? null : await this.#step(names));
      if (failure !== null) return failure;
      tally.matched += names.length;
      tally.customers += page.assignments?.size ?? 0;
      tally.examples.push(...names.slice(0, EXAMPLES - tally.examples.length));
      tally.next = page.next;
      const isFull = args.has(PAGED) && !isDryRun && tally.matched >= COUNTERS_PER_BATCH;
      if (page.next === null || isFull || !hasTime(page.records.length)) return tally;
    }
  }

  /** The operations would be rejected too, but only after others in their step had been applied. */
  #obstacle({ assignments }: Listing, names: readonly string[]): Unavailable | null {
    const { app, client } = this.#call;
    if (client.may('assign', this.#prefix)) return null;
    const customer = names.find(
      (name) =>
        (assignments?.has(name) || app.service.policyOf(name) !== null) && !client.may('assign', name),
    );
    if (customer === undefined) return null;
    const reason = `the token ${quote(client.name)} needs the assign permission to reset the usage of ${quote(customer)}`;
    return { ...unavailable(reason), policyError: 'forbidden' };
  }

  async #step(names: readonly string[]): Promise<Failure | null> {
    if (names.length === 0) return null;
    const steps = stepsOf(this.#call.app);
    await steps.turns.next(this.#socket, () => !steps.isBusy);
    steps.isBusy = true;
    try {
      return await gated(this.#call, this.#socket, 'bulk', names.length, (isGranted) =>
        isGranted ? this.#delete(names) : OVERLOADED,
      );
    } finally {
      steps.isBusy = false;
      steps.turns.wake();
    }
  }

  async #delete(names: readonly string[]): Promise<Failure | null> {
    const { app, args, client } = this.#call;
    // A client that has given up may have finished at another node, and written new counters since.
    if (this.#socket.readableEnded) return unavailable('the client has closed its end of the connection');
    // The token may have been revoked since the request began.
    if (!client.may('add', this.#prefix))
      return { ...unavailable(client.denial('add', this.#prefix)), policyError: 'forbidden' };
    if (this.#touched === 0 && !args.get(AFTER))
      app.log('info', 'deleting by prefix', {
        prefix: this.#prefix,
        erase: args.has(ERASES),
        token: tokenOf(client),
      });
    const [execute, operation] = [client.limit(app), noted(args.has(ERASES) ? ERASE : DELETE, args)];
    const results = await Promise.all(
      names.map(
        (name) => new Promise<Failure>((done) => execute(operationRequest(name, operation, this.#key), done)),
      ),
    );
    this.#touched += results.filter((one) => outcomeOf(one) !== 'not-counted' && !isReplay(one)).length;
    return results.find((one) => outcomeOf(one) !== 'counted') ?? null;
  }

  outcomeOf(failure: Failure) {
    return promisedOutcome(failure, this.#key !== null);
  }

  /** Every other error promises that nothing was changed. */
  #failed(failure: Failure): HttpResponse {
    const { service } = this.#call.app;
    const response = writeResponse(this.#prefix, service, null, failure, deleteResponse);
    if (this.#touched === 0) return withOutcome(response, this.outcomeOf(failure));
    const reason = withoutAssurance(String(response.json.detail));
    const detail = `the deletion stopped after up to ${this.#touched} counters, so repeat it to delete the rest: ${reason}`;
    return withOutcome(problem('outcome-unknown', detail, byNode(service.self)), 'unknown');
  }
}
