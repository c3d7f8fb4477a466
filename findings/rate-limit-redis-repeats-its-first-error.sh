#!/usr/bin/env bash
# If rate-limit-redis can't load its script at startup, every later request fails, although Redis is healthy.
#
# Expected: requests fail while the client is disconnected, and work once it has connected.
# Actual: the store keeps the promise of its first SCRIPT LOAD, and replaces it only after a NOSCRIPT error. If that promise was
# rejected, each request gets the same old error and sends nothing to Redis, until the process restarts. With ioredis's
# `enableOfflineQueue: false`, that needs no outage, because a new client isn't connected yet when the limiter is created.
# Seen with rate-limit-redis 6.0.1, express-rate-limit 8.7.6, ioredis 6.2.0 and Redis 8.8.0. Output: on one client that answers
# PING, a limiter created before the connection gives 500,500,500 with 0 commands, and one created after it 200,200,429.
# Why it matters: a short outage during a deployment becomes a permanent one, and the error blames a connection that works.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill "$server" 2>/dev/null && wait "$server" || true; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund rate-limit-redis@6.0.1 express-rate-limit@8.7.6 express@5.3.0 ioredis@6.2.0
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/redis" --save '' >redis.log &
server=$!
for _ in $(seq 100); do env/bin/redis-cli -s redis ping >/dev/null 2>&1 && break; sleep 0.1; done

cat >main.mjs <<'JS'
import { once } from 'node:events'
import express from 'express'
import { rateLimit } from 'express-rate-limit'
import { Redis } from 'ioredis'
import { RedisStore } from 'rate-limit-redis'

const redis = new Redis({ path: 'redis', enableOfflineQueue: false })
let commands = 0
function limiter(prefix) {
  const sendCommand = (...command) => {
    commands += 1
    return redis.call(...command)
  }
  const logger = { warn() {}, error() {} }
  return rateLimit({ limit: 2, windowMs: 600_000, logger, store: new RedisStore({ prefix, sendCommand }) })
}

const app = express().use('/before', limiter('before:'))
await once(redis, 'ready')
app.use('/after', limiter('after:'))
app.use((_, response) => response.end('ok'))
app.use((error, _, response, __) => response.status(500).end(error.message))
const server = app.listen(0, '127.0.0.1')
await once(server, 'listening')

console.log(`Redis says ${await redis.ping()}`)
const seen = []
for (const when of ['before', 'after']) {
  commands = 0
  const responses = []
  while (responses.length < 3) responses.push(await fetch(`http://127.0.0.1:${server.address().port}/${when}`))
  seen.push(`${responses.map(({ status }) => status)} with ${commands} commands`)
  console.log(`Created ${when} the connection: ${seen.at(-1)}. First body: ${await responses[0].text()}`)
}
if (seen.join('; ') !== '500,500,500 with 0 commands; 200,200,429 with 3 commands')
  throw new Error('This has changed: expected the first limiter to stay broken.')
process.exit()
JS
node main.mjs
