import type Router from '@koa/router';
import * as z from 'zod';
import { ImportLine } from '../api/import-line.ts';
import type { CounterService, ImportOutcome, ImportRequest } from '../api/service.ts';
import { COUNTERS_AN_IMPORT, MAX_IMPORT_BODY } from '../limits.ts';
import { refusal, respond } from './answer.ts';
import { readBody } from './body.ts';
import { parseBody } from './config-routes.ts';
import { HttpProblem } from './errors.ts';

const Import = z.object({
  import: z.string().regex(/^[\w-]{1,64}$/, 'expected 1 to 64 letters, digits, "-" or "_"'),
  from: z.int().min(0),
  counters: z.array(ImportLine).max(COUNTERS_AN_IMPORT),
});

const EXPECTED =
  'expected a JSON object like {"import": "x", "from": 0, "counters": [{"name": "apples", "value": "5"}]}';

function parseImport(body: Buffer): ImportRequest {
  const parsed = Import.safeParse(parseBody(body, EXPECTED));
  if (!parsed.success) {
    const [issue] = parsed.error.issues;
    throw new HttpProblem(400, `${issue?.path.join('.')}: ${issue?.message}; ${EXPECTED}`);
  }
  const { import: name, from, counters } = parsed.data;
  return { name, from, counters: counters.map((line) => [line.name, BigInt(line.value)]) };
}

export function mountImport(router: Router, service: CounterService, bodyTimeoutMs: number): void {
  router.post('/import', async (ctx) => {
    const limits = { maxBytes: MAX_IMPORT_BODY, timeoutMs: bodyTimeoutMs };
    const request = parseImport(await readBody(ctx.req, ctx.res, limits));
    const outcome = await new Promise<ImportOutcome>((resolve) => service.import(request, resolve));
    if (outcome.type === 'unavailable') respond(ctx, refusal(outcome, {}));
    else {
      const { lines } = outcome;
      respond(ctx, { status: 200, headers: {}, text: `${JSON.stringify({ lines })}\n`, json: { lines } });
    }
  });
}
