import type Router from '@koa/router';
import * as z from 'zod';
import { quote } from '../api/quote.ts';
import type { ConfigRequest, NodeService } from '../api/service.ts';
import { parseNode } from '../cluster/addresses.ts';
import type { Address } from '../cluster/configuration.ts';
import { MAX_CONFIG_BODY, MAX_NODES } from '../limits.ts';
import { configAnswer, respond } from './answer.ts';
import { readBody, textOf } from './body.ts';
import { badRequest } from './errors.ts';

/** The maximum length of a node ID, or of a host name with a port. */
const MAX_FORGOTTEN_NAME = 260;

const EXPECTED = 'expected a JSON object like {"actors": ["10.0.0.1", "10.0.0.2", "10.0.0.3"]}';

/** Ignores unknown fields and reports all errors at once. */
const Config = z.object(
  {
    actors: z
      .array(z.unknown(), {
        error: ({ input }) =>
          input === undefined ? 'is missing' : `must be a list of addresses, not ${kindOf(input)}`,
      })
      .transform(readNodes),
    forget: z
      .array(z.string().max(MAX_FORGOTTEN_NAME), { error: 'must be a list of node IDs or addresses' })
      .max(MAX_NODES)
      .default([]),
    epoch: z.int({ error: 'must be an integer' }).min(1).nullable().default(null),
  },
  { error: ({ input }) => `the body is ${kindOf(input)}` },
);

function readNodes(entries: readonly unknown[], context: z.RefinementCtx): readonly Address[] {
  const report = (path: number[], message: string) =>
    context.issues.push({ code: 'custom', input: entries, path, message });
  const first = new Map<Address, { readonly index: number; readonly entry: string }>();
  if (entries.length === 0) report([], 'is empty; a cluster has at least one node');
  if (entries.length > MAX_NODES)
    report([], `has ${entries.length} entries; a cluster has at most ${MAX_NODES} nodes`);
  for (const [index, entry] of entries.slice(0, MAX_NODES).entries()) {
    const fault = (message: string) => report([index], message);
    if (typeof entry !== 'string') {
      fault(`must be a string, not ${kindOf(entry)}`);
      continue;
    }
    const parsed = parseNode(entry);
    if (parsed.kind === 'invalid') {
      fault(`${quote(entry)} ${parsed.reason}`);
      continue;
    }
    const same = first.get(parsed.node);
    if (same === undefined) first.set(parsed.node, { index, entry });
    else fault(`${quote(entry)} is the same node as actors[${same.index}] ${quote(same.entry)}`);
  }
  return [...first.keys()];
}

function parseConfig(body: Buffer): ConfigRequest {
  const result = Config.safeParse(parseBody(textOf(body, EXPECTED)));
  if (result.success) {
    const { actors: addresses, forget, epoch } = result.data;
    return { addresses, forget: forget.map(normalized), epoch };
  }
  const faults = result.error.issues.map(({ path, message }) => `${formatPath(path)} ${message}`.trim());
  throw badRequest(`${faults.join('; ')}; ${EXPECTED}`);
}

/** A removed node may be given by ID or by address. */
function normalized(name: string): string {
  const parsed = parseNode(name);
  return parsed.kind === 'node' ? parsed.node : name;
}

export function parseBody(text: string, expected = EXPECTED): unknown {
  if (text === '') throw badRequest(`the body is empty; ${expected}`);
  try {
    return JSON.parse(text);
  } catch (cause) {
    const where = cause instanceof SyntaxError ? `: ${oneLine(cause.message)}` : '';
    throw badRequest(`the body is not JSON${where}; ${expected}`, cause);
  }
}

/** V8's error message quotes part of the input, including line breaks. */
function oneLine(text: string): string {
  return text.replace(/[^ -~]+/g, ' ');
}

function formatPath(path: readonly PropertyKey[]): string {
  return path.map((key) => (typeof key === 'number' ? `[${key}]` : String(key))).join('');
}

function kindOf(input: unknown): string {
  if (input === null) return 'null';
  if (Array.isArray(input)) return 'a list';
  return typeof input === 'object' ? 'an object' : `a ${typeof input}`;
}

export function mountConfig(router: Router, service: NodeService, bodyTimeoutMs: number): void {
  router.post('/config', async (ctx) => {
    const body = await readBody(ctx, MAX_CONFIG_BODY, bodyTimeoutMs);
    const { authorization } = ctx.req.headers;
    const request = { ...parseConfig(body), ...(authorization === undefined ? {} : { authorization }) };
    respond(ctx, configAnswer(request.addresses, await service.configure(request)));
  });
  router.get('/config', (ctx) => {
    const json = { ...service.configuration() };
    respond(ctx, { status: 200, headers: {}, text: `${JSON.stringify(json, null, 2)}\n`, json });
  });
}
