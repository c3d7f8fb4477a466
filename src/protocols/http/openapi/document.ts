import manifest from '../../../../package.json' with { type: 'json' };
import { BUILD } from '../../../base/observe/build.ts';
import { SECTIONS } from '../routes/table.ts';
import { RESPONSES, SCHEMAS } from './parts.ts';
import { pathsOf } from './paths.ts';

export const DOCUMENT = {
  openapi: '3.1.1',
  info: {
    title: 'Quorate',
    version: BUILD.release,
    summary: manifest.description,
    description: `Quorate keeps exact counters, and on them limits, plans and credits. A customer is a counter under a policy: assign
it a plan, grant it credits, and add to it for each call. Every node serves every path.

Requests and responses are JSON, and errors are RFC 9457 problem details. Integers in responses are strings, so that they stay
exact beyond 2^53.

Responses also have a plain-text form, in which an error is just its message. The \`Accept\` header selects the form. Without
a preference, you get JSON for a JSON body with \`Content-Type: application/json\`, and from an operation without a body that
lists only JSON. All other requests get their values and errors as text.

\`HEAD\` works wherever \`GET\` does, and \`OPTIONS\` lists a path's methods. Unsupported methods return 405, and unknown
paths return 404. A query parameter that is unknown, repeated or malformed gets a 400, except that reads of a counter's value
ignore cache busters.

A request that is not valid HTTP changes nothing and gets a plain-text 400 without a \`Counter-Outcome\` header. A 417, a 431
and a 408 for late headers are also always plain text.`,
    license: { name: 'Apache-2.0', identifier: 'Apache-2.0' },
  },
  servers: [{ url: '/' }],
  paths: pathsOf(SECTIONS),
  // A token is required only if the node runs with `--tokens`.
  security: [{}, { token: [] }, { browser: [] }],
  components: {
    schemas: SCHEMAS,
    responses: RESPONSES,
    securitySchemes: {
      token: { type: 'http', scheme: 'bearer', description: 'A token created with `quorate tokens add`.' },
      browser: {
        type: 'http',
        scheme: 'basic',
        description: 'For reads and the dashboard. The password is the token, and the user name is ignored.',
      },
    },
  },
};
