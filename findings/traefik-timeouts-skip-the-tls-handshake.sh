#!/usr/bin/env bash
# With dial and response timeouts of 1 s, Traefik gives up on a silent HTTP server after 1 s, but on an HTTPS one after 10 s.
#
# Expected: `dialTimeout` and `responseHeaderTimeout` together bound the wait for a response.
# Actual: the TLS handshake falls between them, and has a timeout of its own that `forwardingTimeouts` doesn't offer.
# Seen with Traefik 3.7.1. Output: "http: 504 after 1 s", "https: 504 after 10 s".
# Why it matters: the kernel accepts connections for a paused server, so turning on TLS makes a failover ten times slower.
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
import { createServer } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'

const listen = (on) => once(on.listen(0, '127.0.0.1'), 'listening').then(() => `127.0.0.1:${on.address().port}`)
const [server, spare] = [createServer((socket) => socket.resume()), createServer()]
const [back, front] = [await listen(server), await listen(spare)]
spare.close()
const each = (make) => ({ http: make('http'), https: make('https') })
writeFileSync('routes.yaml', JSON.stringify({ http: {
  routers: each((scheme) => ({ rule: `Path("/${scheme}")`, service: scheme })),
  services: each((scheme) => ({ loadBalancer: { serversTransport: 'fast', servers: [{ url: `${scheme}://${back}` }] } })),
  serversTransports: { fast: { forwardingTimeouts: { dialTimeout: '1s', responseHeaderTimeout: '1s' } } },
} }))
const traefik = spawn('env/bin/traefik',
  ['--providers.file.filename=routes.yaml', `--entrypoints.web.address=${front}`, '--global.checknewversion=false'])
const get = (path) => fetch(`http://${front}${path}`).then(({ status }) => status, () => 0)
try {
  for (let tries = 0; tries < 200 && (await get('/http')) !== 504; tries++) await pause(100)
  for (const [scheme, expected] of [['http', 1], ['https', 10]]) {
    const start = performance.now()
    const status = await get(`/${scheme}`)
    const seconds = Math.round((performance.now() - start) / 1000)
    console.log(`${scheme}: ${status} after ${seconds} s`)
    if (status !== 504 || seconds < expected || seconds > expected + 4) throw new Error(`This has changed: expected 504 after ${expected} s.`)
  }
} finally {
  traefik.kill('SIGKILL')
  server.close()
}
JS
NO_PROXY='*' no_proxy='*' node check.mjs
