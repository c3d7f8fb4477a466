#!/usr/bin/env bash
# Deno's fetch reports "Connection refused" for a POST that the server has received.
#
# Expected: a refused connection means that nothing was sent, so the request is safe to send elsewhere.
# Actual: if a reused connection breaks, Deno resends the POST and reports only the second attempt. If the server has
# crashed, that attempt is refused. Deno 2.5.7 reports the broken connection instead.
# Seen with Deno 2.9.6. Output:
#   2.5.7: received 1, refused false
#   2.9.6: received 1, refused true
# Why it matters: a client that fails over on connection errors applies the write twice.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . deno-2.5.7@npm:@deno/linux-x64-glibc@2.5.7 deno-2.9.6@npm:@deno/linux-x64-glibc@2.9.6
chmod +x node_modules/*/deno

cat >client.mjs <<'JS'
await (await fetch(Deno.args[0])).text()
// Let the connection return to the pool.
await new Promise((resolve) => setTimeout(resolve, 200))
await fetch(Deno.args[0], { method: 'POST', body: '1' }).catch((error) => console.log((error.cause ?? error).message))
JS
cat >server.mjs <<'JS'
import { execFile } from 'node:child_process'
import { createServer } from 'node:http'
import { promisify } from 'node:util'

for (const [version, expected] of [['2.5.7', false], ['2.9.6', true]]) {
  let received = 0
  const server = createServer((request, response) => {
    if (request.method === 'GET') return response.end()
    received += 1
    server.close()
    request.socket.destroy()
  })
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
  const args = ['run', '--allow-net', 'client.mjs', `http://127.0.0.1:${server.address().port}`]
  const { stdout } = await promisify(execFile)(`node_modules/deno-${version}/deno`, args, { env: { DENO_DIR: 'cache' } })
  const refused = stdout.includes('Connection refused')
  console.log(`${version}: received ${received}, refused ${refused}`)
  if (received !== 1 || refused !== expected) throw new Error(`This has changed: ${stdout}`)
}
JS
node server.mjs
