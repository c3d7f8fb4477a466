/** Reads and changes the cluster's membership. */

import * as z from 'zod';
import { MAX_CONFIG_BODY, MAX_NODES } from '../../../base/limits.ts';
import { quote } from '../../../base/observe/quote.ts';
import { parseNode } from '../../../consensus/cluster/addresses.ts';
import type { Address } from '../../../consensus/cluster/configuration.ts';
import { backupSchema } from '../../../consensus/codec/configuration.ts';
import type { ConfigRequest, ConfigResult } from '../../../consensus/membership/results.ts';
import { tokenOf } from '../../../service/api/audit.ts';
import { invalid } from '../errors.ts';
import { expecting, jsonTypeOf, parseObject } from '../json.ts';
import { nodeDocs } from '../openapi/node.ts';
import { type HttpResponse, jsonResponse, problem } from '../response.ts';
import type { Route } from '../route.ts';
import { textOf } from '../wire/body.ts';
import { byNode, RETRY_AFTER, unavailableResponse } from './values.ts';

export const configRoutes: readonly Route[] = [
  {
    method: 'POST',
    path: '/config',
    summary: 'Bootstrap the cluster or change its membership',
    permission: 'admin',
    maxBody: () => MAX_CONFIG_BODY,
    docs: nodeDocs.configure,
    async handle({ app, client }, ctx, body) {
      const { authorization } = ctx.req.headers;
      const request = { ...parseConfig(body), ...(authorization === undefined ? {} : { authorization }) };
      const { addresses: nodes, forget } = request;
      const result = await app.service.configure(request);
      const outcome = result.type === 'configured' && !result.changed ? 'unchanged' : result.type;
      app.log('info', 'membership change requested', { token: tokenOf(client), nodes, forget, outcome });
      return configResponse(nodes, result);
    },
  },
  {
    method: 'GET',
    path: '/config',
    summary: 'Get the membership and state transfer progress',
    permission: 'token',
    form: 'indented',
    docs: nodeDocs.configuration,
    handle: ({ app }) => jsonResponse({ ...app.service.configuration() }),
  },
];

/** The maximum length of a node ID, or of a host name with a port. */
const MAX_FORGOTTEN_NAME = 260;

const EXAMPLE = '{"actors": ["10.0.0.1", "10.0.0.2", "10.0.0.3"]}';

/** Ignores unknown fields and reports all errors at once. */
const Config = z.object({
  actors: z
    .array(z.unknown(), {
      error: ({ input }) =>
        input === undefined ? 'is missing' : `must be a list of addresses, not ${jsonTypeOf(input)}`,
    })
    .transform(readNodes),
  forget: z
    .array(z.string().max(MAX_FORGOTTEN_NAME), { error: 'must be a list of node IDs or addresses' })
    .max(MAX_NODES)
    .default([]),
  epoch: z.int({ error: 'must be an integer' }).min(1).nullable().default(null),
  backup: backupSchema.optional(),
});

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
      fault(`must be a string, not ${jsonTypeOf(entry)}`);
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
  const result = Config.safeParse(
    parseObject('the body', textOf(body, expecting(EXAMPLE)), { example: EXAMPLE }),
  );
  if (result.success) {
    const { actors: addresses, forget, epoch, backup } = result.data;
    return { addresses, forget: forget.map(normalized), epoch, ...(backup && { backup }) };
  }
  const faults = result.error.issues.map(({ path, message }) => `${formatPath(path)} ${message}`.trim());
  throw invalid(`${faults.join('; ')}; ${expecting(EXAMPLE)}`);
}

/** A removed node may be given by ID or by address. */
function normalized(name: string): string {
  const parsed = parseNode(name);
  return parsed.kind === 'node' ? parsed.node : name;
}

function formatPath(path: readonly PropertyKey[]): string {
  return path.map((key) => (typeof key === 'number' ? `[${key}]` : String(key))).join('');
}

export function configResponse(nodes: readonly Address[], result: ConfigResult): HttpResponse {
  switch (result.type) {
    case 'configured': {
      const { self, changed, note } = result;
      const role = nodes.includes(self) ? `one of ${nodes.length}` : 'which has been removed';
      const text = `${changed ? '' : 'already '}configured: this is ${self}, ${role}\n`;
      const response = { status: 200, headers: byNode(self), text, json: { self, changed, nodes } };
      return note === undefined
        ? response
        : { ...response, text: `${text}${note}\n`, json: { ...response.json, note } };
    }
    case 'changing':
      return {
        status: 202,
        headers: {},
        text: `${result.reason}\n`,
        json: { reason: result.reason, nodes },
      };
    case 'conflict':
      return result.isTransient
        ? problem('change-in-progress', result.reason, { 'Retry-After': RETRY_AFTER })
        : problem('config-conflict', result.reason);
    case 'unconfirmed':
      return problem('epoch-required', result.reason);
    case 'undecided':
      return problem('outcome-unknown', result.reason);
    case 'unidentified':
      return problem('address-mismatch', result.reason);
    case 'unavailable':
      return unavailableResponse(result, {});
  }
}
