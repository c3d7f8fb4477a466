/** The routes that document the API. /docs is Swagger UI, which renders /openapi.json. Nothing is loaded from other hosts. */

import { readFile } from 'node:fs/promises';
import { ERRORS, isErrorCode, problemType } from '../../../base/error-codes.ts';
import { quote } from '../../../base/observe/quote.ts';
import { HttpProblem } from '../errors.ts';
import { nodeDocs } from '../openapi/node.ts';
import { fileResponse } from '../response.ts';
import { type App, perApp, type Route } from '../route.ts';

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

interface OpenApiParameter {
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
function withoutPresets(_key: string, value: OpenApiParameter | null): unknown {
  if (value?.in === undefined || value.required === true) return value;
  const { example, ...parameter } = value;
  const { default: fallback, ...schema } = value.schema;
  const note = (label: string, preset: unknown) =>
    preset === undefined ? '' : ` ${label}: \`${[preset].flat().join('`, `')}\`.`;
  const description = `${value.description}${note('Default', fallback)}${note('Example', example)}`;
  return { ...parameter, schema, description };
}

/** Serialized once, because anyone can request them without a token. */
const plainDocument = perApp(({ document }) => JSON.stringify(document));
const viewerDocument = perApp(({ document }) => JSON.stringify(document, withoutPresets));

function fileRoute(path: string, type: string, read: (app: App) => string | Promise<string>): Route {
  return {
    method: 'GET',
    path,
    summary: 'Browse the API reference',
    permission: 'public',
    docs: 'unlisted',
    handle: async ({ app }) => fileResponse(`${type}; charset=utf-8`, await read(app), SECURITY),
  };
}

export const docsRoutes: readonly Route[] = [
  { ...fileRoute('/docs', 'text/html', () => PAGE), docs: nodeDocs.reference },
  fileRoute('/docs/', 'text/html', () => PAGE),
  fileRoute('/docs/openapi.json', 'application/json', viewerDocument),
  fileRoute('/docs/start.js', 'text/javascript', () => START),
  fileRoute('/docs/swagger-ui.js', 'text/javascript', viewer),
  fileRoute('/docs/swagger-ui.css', 'text/css', styles),
  {
    method: 'GET',
    path: '/openapi.json',
    summary: 'Get the OpenAPI document',
    permission: 'public',
    form: 'json',
    docs: nodeDocs.openapi,
    handle: ({ app }) => fileResponse('application/json', plainDocument(app)),
  },
  {
    method: 'GET',
    path: '/problems/{name}',
    summary: 'Describe an error code',
    permission: 'public',
    docs: nodeDocs.explainProblem,
    handle({ name }) {
      if (!isErrorCode(name)) throw new HttpProblem('not-found', `unknown error code: ${quote(name)}`);
      const { description } = ERRORS[name];
      return {
        status: 200,
        headers: {},
        text: `${description}\n`,
        json: { type: problemType(name), description },
      };
    },
  },
];
