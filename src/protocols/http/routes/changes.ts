/** The change feed: the latest state of each counter that has changed since a cursor. */

import type { Socket } from 'node:net';
import { COUNTERS_PER_LIST, MAX_CONCURRENT_LISTS, sharesOf } from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import { Pool } from '../../../base/overload/pool.ts';
import { type Cursor, cursorAfter, FIRST_CURSOR } from '../../../consensus/index.ts';
import { DURATION_SCHEMA, duration, spanOf } from '../../../counter/policy/syntax.ts';
import type { Unavailable } from '../../../service/api/execute.ts';
import type { Feed, FeedPage } from '../../../service/api/feed.ts';
import {
  decodeCursor,
  encodeCursor,
  type IssuedCursor,
  isFromCluster,
} from '../../../service/api/feed-cursor.ts';
import { authorize } from '../authorization.ts';
import { HttpProblem, invalid } from '../errors.ts';
import type { JsonObject } from '../json.ts';
import { changesDocs } from '../openapi/changes.ts';
import { type Parameter, pageLimit } from '../query.ts';
import { type HttpResponse, jsonResponse } from '../response.ts';
import { type Call, perApp, type Route } from '../route.ts';
import { ChangeFilter, FILTER_PARAMETERS } from './changes-filters.ts';
import { checkSelection, PREFIX } from './lists.ts';
import { RoundRobin } from './round-robin.ts';
import { byNode, unavailableResponse } from './values.ts';

const MAX_WAIT_MS = 60_000;
/** A waiting request looks for changes this often. Many of them do so less often, so that the node's work stays bounded. */
const POLL_INTERVAL_MS = { least: 20, perRequest: 2.5 };
/** Unless it is waiting for a first change, a request responds after this many turns, even if they have found nothing. */
const TURNS_PER_REQUEST = 256;
/** A page ends once its names and values have this many characters. */
const MAX_PAGE_CHARACTERS = 131_072;

const AFTER: Parameter<IssuedCursor | 'now' | null> = {
  name: 'after',
  parse(given) {
    // A cursor that was kept in a file may have a line break, and a consumer's first one may be empty.
    const text = given.trim();
    const after = text === 'now' ? text : decodeCursor(text);
    if (after !== null || text === '') return after;
    throw invalid(`after must be the whole cursor of an earlier response, or now; got ${quote(text)}`);
  },
  description:
    'The `cursor` of the previous response, or `now` to skip the existing counters. Without it, the feed starts with all of them.',
  schema: { type: 'string' },
};
const LIMIT = pageLimit(COUNTERS_PER_LIST, COUNTERS_PER_LIST, 'The maximum number of changes per page.');
const WAIT: Parameter<number> = {
  name: 'wait',
  parse(text, name) {
    const milliseconds = /^0(m?s)?$/.test(text) ? 0 : duration(text, name);
    if (milliseconds <= MAX_WAIT_MS) return milliseconds;
    throw invalid(`wait must be at most ${spanOf(MAX_WAIT_MS)}; got ${quote(text)}`);
  },
  description: `If nothing has changed, waits for a change for this long, up to ${spanOf(MAX_WAIT_MS)}.`,
  schema: DURATION_SCHEMA,
  example: '100ms',
};

export const changesRoute: Route = {
  method: 'GET',
  path: '/changes',
  summary: 'Follow the changes of counters',
  cost: null,
  permission: 'read',
  scope: PREFIX,
  parameters: [PREFIX, AFTER, LIMIT, WAIT, ...FILTER_PARAMETERS],
  form: 'json',
  docs: changesDocs,
  async handle(call, ctx) {
    const { app, client } = call;
    const consumers = consumersOf(app);
    const request = new ChangesRequest(call, ctx.req.socket, consumers);
    const rejection = client.take(consumers.pool);
    if (rejection !== null) return unavailableResponse(rejection, {});
    consumers.count += 1;
    try {
      const feed = await app.service.openFeed();
      const result = feed.type === 'feed' ? await request.serve(feed) : feed;
      return 'status' in result ? result : unavailableResponse(result, byNode(app.service.self));
    } finally {
      consumers.count -= 1;
      consumers.pool.release(client);
    }
  },
};

/** The requests in progress. They have a pool of their own, because a waiting one would keep a list or a sum out. */
const consumersOf = perApp(() => ({
  pool: new Pool('concurrent requests for changes', sharesOf(MAX_CONCURRENT_LISTS)),
  turns: new RoundRobin(),
  count: 0,
}));

class ChangesRequest {
  readonly #call: Call;
  readonly #socket: Socket;
  readonly #consumers: ReturnType<typeof consumersOf>;
  readonly #prefix: string;
  readonly #after: IssuedCursor | 'now' | null;
  readonly #filter: ChangeFilter;
  /** On the monotonic clock. */
  readonly #waitsUntil: number;
  readonly #changes: JsonObject[] = [];
  #characters = 0;

  /** Throws an HttpProblem if the request is invalid. */
  constructor(call: Call, socket: Socket, consumers: ReturnType<typeof consumersOf>) {
    const { app, args } = call;
    const [prefix, after] = [args.get(PREFIX) ?? '', args.get(AFTER)];
    if (after === null || after === 'now') checkSelection(call);
    else if (!prefix.startsWith(after.prefix))
      throw invalid(
        `this cursor follows the prefix ${quote(after.prefix)}, so it would miss changes under ${quote(prefix)}`,
      );
    this.#call = call;
    this.#socket = socket;
    this.#consumers = consumers;
    this.#prefix = prefix;
    this.#after = after;
    this.#filter = new ChangeFilter(args, prefix, app.service);
    this.#waitsUntil = app.service.clock.monotonic() + (args.get(WAIT) ?? 0);
  }

  /** The changes of a response are all from one pass, so no name appears twice. */
  async serve(feed: Feed): Promise<HttpResponse | Unavailable> {
    const [prefix, socket, consumers] = [this.#prefix, this.#socket, this.#consumers];
    const { clock } = this.#call.app.service;
    const ignoresDeletions = !this.#filter.passesDeletions;
    let cursor = this.#firstCursor(feed);
    // A pass that an earlier request has begun says nothing of the changes since then.
    let isCurrent = cursor.pass === null;
    for (let turns = 1; ; turns += 1) {
      await consumers.turns.next(socket);
      // The token may have been revoked in the meantime.
      authorize(this.#call.client, 'read', prefix);
      const page = feed.read({ prefix, cursor, ignoresDeletions });
      if (page.type === 'unavailable') return page;
      if (page.type === 'purged') throw expired('purged');
      cursor = this.#take(page, cursor);
      const isEmpty = this.#changes.length === 0;
      const leftMs =
        isEmpty && feed.mayWait() && !socket.readableEnded ? this.#waitsUntil - clock.monotonic() : 0;
      const isOver =
        cursor.pass === null ? !isEmpty || isCurrent : this.#isFull || turns >= TURNS_PER_REQUEST;
      if (isOver && leftMs <= 0) return this.#response(feed, cursor);
      if (cursor.pass !== null) continue;
      const { least, perRequest } = POLL_INTERVAL_MS;
      if (isCurrent) await clock.pause(Math.min(leftMs, Math.max(least, perRequest * consumers.count)));
      [isCurrent, turns] = [true, 0];
    }
  }

  #firstCursor(feed: Feed): Cursor {
    const after = this.#after;
    if (after === null) return FIRST_CURSOR;
    if (after === 'now') return feed.latest;
    if (isFromCluster(after, feed.founders)) return after.cursor;
    throw expired('restored');
  }

  get #isFull(): boolean {
    const limit = this.#call.args.get(LIMIT) ?? COUNTERS_PER_LIST;
    return this.#changes.length >= limit || this.#characters >= MAX_PAGE_CHARACTERS;
  }

  /** Adds the changes that pass the filter and fit into the response, and returns the cursor that follows them. */
  #take(page: FeedPage, cursor: Cursor): Cursor {
    let last = '';
    for (const change of page.changes) {
      // A consumer that starts with all counters has none to delete.
      const json = cursor.since === null && !change.value.exists ? null : this.#filter.jsonOf(change);
      if (json !== null) {
        if (this.#isFull) return cursorAfter(cursor, { target: page.target, until: last });
        this.#changes.push(json);
        this.#characters += change.name.length + 2 * String(json.value).length;
      }
      last = change.name;
    }
    return cursorAfter(cursor, page);
  }

  #response({ founders }: Feed, cursor: Cursor): HttpResponse {
    const json = {
      changes: this.#changes,
      cursor: encodeCursor({ cursor, founders, prefix: this.#prefix }),
      more: cursor.pass !== null,
      reset: this.#after === null,
    };
    return jsonResponse(json, byNode(this.#call.app.service.self));
  }
}

const CAUSES = {
  purged:
    'counters with this prefix may have been deleted since the cursor, and this node no longer knows which',
  restored: 'the cursor is from before a restore, or from another cluster',
};

function expired(reason: keyof typeof CAUSES): HttpProblem {
  const detail = `${CAUSES[reason]}; discard the cursor, and start over without one`;
  return new HttpProblem('cursor-expired', detail, { members: { reason } });
}
