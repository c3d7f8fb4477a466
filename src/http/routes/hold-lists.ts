/** Lists a counter's live holds. */
import type { HoldPage } from '../../engine/hold-lists.ts';
import { HOLDS_PER_LIST } from '../../limits.ts';
import { quote } from '../../observe/quote.ts';
import { MAX_ENTRY_KEY_BYTES } from '../../store/store.ts';
import { invalid } from '../errors.ts';
import { holdDocs } from '../openapi/holds.ts';
import { type Parameter, pageLimit } from '../query.ts';
import type { HttpResponse } from '../response.ts';
import type { Call, Route } from '../route.ts';
import { byNode, failureResponse, stockOf } from './values.ts';

/** A position can have the end of a longer name in it. Permissions are prefixes, so the client may read that counter too. */
function cursorOf(position: string): string {
  return Buffer.from(`>${position}`).toString('base64url');
}

const AFTER: Parameter<string> = {
  name: 'after',
  parse(text) {
    const bytes = Buffer.from(text, 'base64url');
    const position = bytes.toString('utf8', 1);
    if (text === '' || (bytes.length <= MAX_ENTRY_KEY_BYTES && cursorOf(position) === text)) return position;
    throw invalid(`after must be the "next" of the previous page; got ${quote(text)}`);
  },
  description: 'The `next` cursor of the previous page, from any node.',
  schema: { type: 'string' },
};
const LIMIT = pageLimit(HOLDS_PER_LIST, HOLDS_PER_LIST, 'The maximum number of holds per page.');

export const holdListRoute: Route = {
  method: 'GET',
  path: '/counter/{name}/holds',
  summary: 'List live holds',
  cost: null,
  permission: 'read',
  parameters: [AFTER, LIMIT],
  form: 'json',
  docs: holdDocs.list,
  handle(call) {
    const { app, client, name, args } = call;
    const [after, limit] = [args.get(AFTER) ?? '', args.get(LIMIT) ?? HOLDS_PER_LIST];
    return new Promise((done) =>
      client.limit(app)({ type: 'holds', counter: name, after, limit }, (result) =>
        done(
          result.type === 'holds'
            ? pageResponse(call, limit, result)
            : failureResponse(app.service.self, result),
        ),
      ),
    );
  },
};

function pageResponse({ app, name }: Call, limit: number, page: HoldPage): HttpResponse {
  const holds = page.holds.map(({ id = null, amount, ends }) => ({
    id,
    amount: `${amount}`,
    expiresAt: new Date(ends).toISOString(),
  }));
  const next = page.next === null ? null : cursorOf(page.next);
  const link = `</counter/${encodeURIComponent(name)}/holds?after=${next}&limit=${limit}>; rel="next"`;
  // No ID is encoded as a question mark.
  const lines = holds.map(
    ({ id, amount, expiresAt }) => `${id === null ? '?' : encodeURIComponent(id)} ${amount} ${expiresAt}\n`,
  );
  return {
    status: 200,
    headers: {
      'Counter-Consistency': 'linearizable',
      ...byNode(app.service.self),
      ...(next !== null && { Link: link }),
    },
    text: lines.join(''),
    json: { name, ...stockOf(page.value), holds, next },
  };
}
