/** The variables that configure the `quorate` command and every client. */
import { QuorateError } from './errors.ts';

const LOCAL_NODES = 'http://127.0.0.1:7777,http://127.0.0.1:7778,http://127.0.0.1:7779';

interface Connection {
  readonly nodes?: readonly string[];
  readonly token?: string | undefined;
}

/** Empty in a runtime that has no environment, such as a browser. */
export function connectionFromEnvironment(): Connection {
  const env = (globalThis as { process?: { env?: Record<string, string | undefined> } }).process?.env;
  if (env === undefined) return {};
  // Otherwise the client would quietly use a cluster on this machine.
  const misnamed = ['QUORATE_NODE', 'QUORATE_URL'].find((name) => env[name]);
  if (!env.QUORATE_NODES && misnamed)
    throw new QuorateError('invalid-argument', `${misnamed} is not a setting. Rename it to QUORATE_NODES`);
  const scheme = env.QUORATE_TLS_CA ? 'https' : 'http';
  const nodes = (env.QUORATE_NODES || LOCAL_NODES).split(',').map((node) => urlOf(node.trim(), scheme));
  return { nodes, token: env.QUORATE_TOKEN?.trim() || undefined };
}

/** A node is a URL, or a host with an optional port. */
function urlOf(node: string, scheme: string): string {
  if (node.includes('/') || node === '') return node;
  const address = /^[^[]*:.*:/.test(node) ? `[${node}]` : node;
  return `${scheme}://${address}${/:\d+$/.test(address) ? '' : ':7777'}`;
}
