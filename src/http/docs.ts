/** Serves the API reference at /docs: Swagger UI, which renders /openapi.json. Nothing is loaded from other hosts. */
import { readFile } from 'node:fs/promises';
import type { Middleware } from 'koa';
import { respond } from './answer.ts';
import { isRead } from './errors.ts';
import { DOCUMENT } from './openapi/document.ts';

const PAGE = `<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8">
    <meta name="viewport" content="width=device-width, initial-scale=1">
    <title>Quorate API reference</title>
    <link rel="icon" href="data:,">
    <link rel="stylesheet" href="/docs/swagger-ui.css">
    <script defer src="/docs/swagger-ui.js"></script>
    <script defer src="/docs/start.js"></script>
  </head>
  <body><div id="reference"></div></body>
</html>
`;

/** Swagger UI would otherwise send the document's URL to an online validator. */
const START = `SwaggerUIBundle({ url: '/docs/openapi.json', dom_id: '#reference', deepLinking: true, validatorUrl: null });
`;

/** The dashboard's policy, plus the icons that Swagger UI embeds in its style sheet. */
const SECURITY = {
  'Content-Security-Policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'X-Content-Type-Options': 'nosniff',
};

/** Reads the file on first use, because most nodes never serve it. */
function lazyFile(locate: () => string): () => Promise<string> {
  let text: Promise<string> | null = null;
  return () => {
    text ??= readFile(new URL(locate()), 'utf8').catch((error: unknown) => {
      text = null;
      throw error;
    });
    return text;
  };
}

const viewer = lazyFile(() => import.meta.resolve('swagger-ui-dist/swagger-ui-bundle.js'));
const styles = lazyFile(() => import.meta.resolve('swagger-ui-dist/swagger-ui.css'));

interface Parameter {
  readonly in?: string;
  readonly required?: boolean;
  readonly description: string;
  readonly example?: unknown;
  readonly schema: { readonly default?: unknown };
}

/**
 * "Try it out" sends the example or the default of every parameter. An optional one would give the counter an expiry, or
 * keep a second request from counting, so both move into its description.
 */
function withoutPresets(_key: string, value: Parameter | null): unknown {
  if (value?.in === undefined || value.required === true) return value;
  const { example, ...parameter } = value;
  const { default: fallback, ...schema } = value.schema;
  const note = (label: string, preset: unknown) =>
    preset === undefined ? '' : ` ${label}: \`${[preset].flat().join('`, `')}\`.`;
  const description = `${value.description}${note('Default', fallback)}${note('Example', example)}`;
  return { ...parameter, schema, description };
}

let document: string | undefined;
function viewerDocument(): string {
  document ??= JSON.stringify(DOCUMENT, withoutPresets);
  return document;
}

const FILES = new Map<string, readonly [type: string, read: () => string | Promise<string>]>([
  ['/docs', ['text/html', () => PAGE]],
  ['/docs/', ['text/html', () => PAGE]],
  ['/docs/openapi.json', ['application/json', viewerDocument]],
  ['/docs/start.js', ['text/javascript', () => START]],
  ['/docs/swagger-ui.js', ['text/javascript', viewer]],
  ['/docs/swagger-ui.css', ['text/css', styles]],
]);

export const docs: Middleware = async (ctx, next) => {
  const file = FILES.get(ctx.path);
  if (file === undefined || !isRead(ctx.method)) return next();
  const [type, read] = file;
  const headers = { ...SECURITY, 'Content-Type': `${type}; charset=utf-8` };
  respond(ctx, { status: 200, headers, text: await read(), json: {} }, 'text');
};
