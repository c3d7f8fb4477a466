#!/usr/bin/env bash
# Without any retry middleware, Traefik sends one GET 21 times if it has 20 idle connections to the server.
#
# Expected: when a server reads a request and closes the connection, Traefik returns 502, perhaps after one retry.
# RFC 9110, section 9.2.2, says that a client should not automatically retry a failed automatic retry.
# Actual: Go's HTTP transport retries on each idle connection in turn, and stops only when a new connection fails too.
# Seen with Traefik 3.7.1. Output: "status 502, 21 requests".
# Why it matters: the configuration doesn't bound the attempts, and a forward-auth check that counts requests is a GET.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge traefik=3.7.1 >install.log 2>&1 || { cat install.log; exit 1; }

cat >check.mjs <<'JS'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { setTimeout as pause } from 'node:timers/promises'

const IDLE = 20
const waiting = []
let requests = 0
const server = createServer((request, response) => {
  if (request.url === '/') response.end()
  // Holding the responses makes Traefik open a connection for each request.
  if (request.url === '/warm' && waiting.push(response) === IDLE) for (const held of waiting) held.end()
  if (request.url === '/check') {
    requests += 1
    request.socket.destroy()
  }
})
const listen = (on) => once(on.listen(0, '127.0.0.1'), 'listening').then(() => `127.0.0.1:${on.address().port}`)
const spare = createServer()
const [back, front] = [await listen(server), await listen(spare)]
spare.close()
writeFileSync('routes.yaml', JSON.stringify({ http: {
  routers: { app: { rule: 'PathPrefix(`/`)', service: 'app' } },
  services: { app: { loadBalancer: { servers: [{ url: `http://${back}` }] } } },
} }))
const traefik = spawn('env/bin/traefik',
  ['--providers.file.filename=routes.yaml', `--entrypoints.web.address=${front}`, '--global.checknewversion=false'])
const get = (path) => fetch(`http://${front}${path}`).then(({ status }) => status, () => 0)
try {
  for (let tries = 0; tries < 200 && (await get('/')) !== 200; tries++) await pause(100)
  await Promise.all(Array.from({ length: IDLE }, () => get('/warm')))
  const seen = `status ${await get('/check')}, ${requests} requests`
  console.log(seen)
  if (seen !== 'status 502, 21 requests') throw new Error('This has changed: expected status 502, 21 requests.')
} finally {
  traefik.kill('SIGKILL')
  server.close()
}
JS
NO_PROXY='*' no_proxy='*' node check.mjs
