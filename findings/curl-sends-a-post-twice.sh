#!/usr/bin/env bash
# curl sends a POST twice without being asked to retry, and reports no error.
#
# Expected: curl retries a POST only with --retry. Without it, a broken connection is an error.
# Actual: that holds only for a new connection. If curl reuses a connection and the server closes it without responding,
# curl resends the POST on a new connection and exits with 0.
# Seen with curl 8.23.0. Programs that use libcurl behave the same way.
# Why it matters: the server may have done the work before it closed the connection, for example during a restart. An
# order is then placed twice or a counter is off by one, and the client sees no sign of it.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge curl=8.23.0 >install.log 2>&1 || { cat install.log; exit 1; }

cat >count.mjs <<'JS'
import { execFile } from 'node:child_process'
import { createServer } from 'node:http'
import { promisify } from 'node:util'

const run = promisify(execFile)
let orders = 0
const server = createServer((request, response) => {
  orders += 1
  // The second order is processed, but its response is lost.
  if (orders === 2) request.socket.destroy()
  else response.end(`order ${orders} is placed\n`)
})
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
const url = `http://127.0.0.1:${server.address().port}/orders`

// This throws if curl exits with a nonzero code.
const { stdout } = await run('env/bin/curl', ['--silent', '--show-error', '--request', 'POST', url, url])
server.close()
server.closeAllConnections()

console.log(`${stdout}curl sent 2 orders and exited without an error. The server placed ${orders}.`)
if (orders !== 3) throw new Error('This has changed: curl no longer sends the POST again.')
JS
NO_PROXY='*' node count.mjs
