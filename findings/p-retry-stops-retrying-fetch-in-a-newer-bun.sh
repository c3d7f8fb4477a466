#!/usr/bin/env bash
# An upgrade of Bun turns off p-retry for a fetch that loses its connection.
#
# Expected: three attempts with `retries: 2`, as in Node and in the older Bun.
# Actual: Bun now rejects with a TypeError, as the standard demands. p-retry takes a TypeError for a bug unless it knows
# the message, and the one it knows for Bun is a different one. Even shouldRetry cannot overrule it.
# Seen with p-retry 9.0.0. Output (attempts and error): "node: 3 TypeError; bun-1.3.14: 3 Error; bun-1.5.0: 1 TypeError".
# Why it matters: unchanged code that survived the restart of a server now fails at once.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . p-retry@9.0.0 is-network-error@1.3.2 \
  bun-1.3.14@npm:@oven/bun-linux-x64@1.3.14 bun-1.5.0@npm:@oven/bun-linux-x64@1.5.0

cat >main.mjs <<'JS'
import { createServer } from 'node:net';
import pRetry from 'p-retry';

const server = createServer((socket) => socket.once('data', () => socket.destroy()));
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
const url = `http://127.0.0.1:${server.address().port}/`;

let attempts = 0;
const attempt = () => {
  attempts++;
  return fetch(url);
};
await pRetry(attempt, { retries: 2, minTimeout: 1, shouldRetry: () => true }).catch((error) => console.log(`${attempts} ${error.name}`));
server.close();
JS
seen="node: $(node main.mjs)"
for bun in bun-1.3.14 bun-1.5.0; do seen+="; $bun: $("node_modules/$bun/bin/bun" main.mjs)"; done
echo "$seen"
[ "$seen" = 'node: 3 TypeError; bun-1.3.14: 3 Error; bun-1.5.0: 1 TypeError' ] || { echo 'This has changed.'; exit 1; }
