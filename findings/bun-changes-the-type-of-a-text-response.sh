#!/usr/bin/env bash
# Before 1.5, Bun serves a text response with another Content-Type once any code has looked at its `body` property.
#
# Expected: in the Fetch standard, a Response made from a string has the type text/plain, and getting `body` changes nothing.
# Actual: Bun 1.3 and 1.4 send it as application/octet-stream.
# Seen with Bun 1.3.14, 1.4.0 and 1.5.0. Output:
#   bun-1.3.14: text/plain, then application/octet-stream
#   bun-1.4.0: text/plain, then application/octet-stream
#   bun-1.5.0: text/plain, then text/plain
# Why it matters: a middleware that copies a response to add a header makes browsers download the text instead of showing it.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . bun-1.3.14@npm:@oven/bun-linux-x64@1.3.14 \
  bun-1.4.0@npm:@oven/bun-linux-x64@1.4.0 bun-1.5.0@npm:@oven/bun-linux-x64@1.5.0

cat >server.mjs <<'JS'
const server = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  fetch({ url }) {
    const response = new Response('hello')
    if (url.endsWith('/looked-at') && response.body === null) throw new Error('It has no body.')
    return response
  },
})
const typeOf = async (path) => (await fetch(new URL(path, server.url))).headers.get('Content-Type').split(';')[0]
const types = `${await typeOf('/untouched')}, then ${await typeOf('/looked-at')}`
console.log(`bun-${Bun.version}: ${types}`)
await server.stop(true)
if (types !== `text/plain, then ${process.argv[2]}`) throw new Error('This has changed.')
JS
export NO_PROXY=127.0.0.1 no_proxy=127.0.0.1
node_modules/bun-1.3.14/bin/bun server.mjs application/octet-stream
node_modules/bun-1.4.0/bin/bun server.mjs application/octet-stream
node_modules/bun-1.5.0/bin/bun server.mjs text/plain
