#!/usr/bin/env bash
# After a timeout, ofetch goes through all its retries without sending any.
#
# Expected: either the retries reach the server, or the timeout ends the call.
# Actual: each retry waits for its delay and calls onRequest, but inherits the aborted signal of the first attempt.
# Seen with ofetch 1.5.1. Output: "4 attempts; 1 received; TimeoutError".
# Why it matters: the log shows four timeouts from a server that was slow once and would have answered the next request.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . ofetch@1.5.1

cat >main.mjs <<'JS'
import { createServer } from 'node:http';
import { ofetch } from 'ofetch';

let received = 0;
const server = createServer((request, response) => {
  setTimeout(() => response.end('ok'), ++received === 1 ? 4000 : 0);
});
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
const url = `http://127.0.0.1:${server.address().port}/`;

let attempts = 0;
const options = { timeout: 2000, retry: 3, retryDelay: 200, onRequest: () => void attempts++ };
const result = await ofetch(url, options).catch((error) => error.cause.name);
server.close();
const seen = [`${attempts} attempts`, `${received} received`, result];
console.log(seen.join('; '));
if (seen.join('; ') !== '4 attempts; 1 received; TimeoutError') throw new Error('This has changed.');
JS
node main.mjs
