/**
 * Preloaded into the nodes of tests that are not about failure detection. It stretches the timeouts after which a node
 * gives up on a peer, because a busy machine can pause any process for that long. A killed peer is still noticed at once.
 */
import { registerHooks } from 'node:module';
import type * as limits from '../../src/base/limits.ts';
import type * as topology from '../../src/consensus/cluster/topology.ts';
import type * as clones from '../../src/consensus/membership/clone-detection.ts';
import type * as dashboard from '../../src/protocols/http/routes/dashboard.ts';

const FACTOR = 10;
const TIMEOUTS: readonly (keyof (typeof limits & typeof clones & typeof dashboard & typeof topology))[] = [
  'HEARTBEAT_TIMEOUT_MS',
  'PEER_REQUEST_TIMEOUT_MS',
  'CLONE_CHECK_TIMEOUT_MS',
  'DASHBOARD_PEER_TIMEOUT_MS',
  'SLOW_AFTER_MS',
];
const DECLARATION = new RegExp(`const (?:${TIMEOUTS.join('|')}) = `, 'g');

registerHooks({
  load(url, context, next) {
    const loaded = next(url, context);
    if (!/\/(src\/.+\.ts|dist\/[^/]+\.mjs)$/.test(url)) return loaded;
    return { ...loaded, source: String(loaded.source).replace(DECLARATION, `$&${FACTOR} * `) };
  },
});
