/** The routes that describe the API: the OpenAPI document and the types of problems. */
import type Router from '@koa/router';
import { quote } from '../api/quote.ts';
import { ERRORS, isErrorCode, problemType } from '../error-codes.ts';
import { respond, sendAnswer } from './answer.ts';
import { HttpProblem } from './errors.ts';
import { DOCUMENT } from './openapi/document.ts';

export function mountDocuments(router: Router): void {
  // Serialized once, because anyone can request it without a token.
  const headers = { 'Content-Type': 'application/json' };
  const document = { status: 200, headers, text: JSON.stringify(DOCUMENT), json: {} };
  router.get('/openapi.json', (ctx) => {
    ctx.respond = false;
    // Also without an Accept field: the path names the form.
    sendAnswer(ctx.req, ctx.res, document, 'text');
  });
  router.get('/problems/:name', (ctx) => {
    const { name = '' } = ctx.params;
    if (!isErrorCode(name)) throw new HttpProblem('not-found', `no such type of problem: ${quote(name)}`);
    const { description } = ERRORS[name];
    const json = { type: problemType(name), description };
    respond(ctx, { status: 200, headers: {}, text: `${description}\n`, json });
  });
}
