#!/usr/bin/env bash
# Bun 1.3 puts other bytes on the wire than Node.js and Bun 1.4 for the same header value.
#
# Expected: in the Fetch standard, a header value is a byte string, so "\xe9" is the byte e9.
# Actual: Bun 1.3 encodes it as UTF-8.
# Seen with Bun 1.3.14 and 1.4.0. Output:
#   node: e9
#   bun-1.3.14: c3a9
#   bun-1.4.0: e9
# Why it matters: a non-ASCII idempotency key or signed header changes with the runtime, so a retry looks like a new request.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . bun-1.3.14@npm:@oven/bun-linux-x64@1.3.14 bun-1.4.0@npm:@oven/bun-linux-x64@1.4.0

cat >client.mjs <<'JS'
process.stdout.write(await (await fetch(process.argv[2], { headers: { key: '\xe9' } })).text())
JS
cat >server.mjs <<'JS'
import { execFile } from 'node:child_process'
import { createServer } from 'node:http'
import { promisify } from 'node:util'

const server = createServer(({ headers }, response) => response.end(Buffer.from(headers.key, 'latin1').toString('hex')))
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
for (const [runtime, expected] of [['node', 'e9'], ['bun-1.3.14', 'c3a9'], ['bun-1.4.0', 'e9']]) {
  const program = runtime === 'node' ? process.execPath : `node_modules/${runtime}/bin/bun`
  const { stdout } = await promisify(execFile)(program, ['client.mjs', `http://127.0.0.1:${server.address().port}`])
  console.log(`${runtime}: ${stdout}`)
  if (stdout !== expected) throw new Error('This has changed.')
}
server.close()
JS
NO_PROXY=127.0.0.1 no_proxy=127.0.0.1 node server.mjs
