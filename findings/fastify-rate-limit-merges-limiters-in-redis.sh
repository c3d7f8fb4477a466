#!/usr/bin/env bash
# Two limiters from @fastify/rate-limit's createRateLimit count separately in memory, but share one counter in Redis.
#
# Expected: the `redis` option changes only where the counts are kept.
# Actual: each limiter with its own options gets a new cache in memory. In Redis, its key is built from a route's method and URL,
# which such a limiter lacks, so all of them use "fastify-rate-limit-undefinedundefined-" and the client's address. They add to
# one count, whose window comes from whichever limiter ran first.
# Seen with @fastify/rate-limit 11.3.0, Fastify 5.12.10 and Redis 8.8.0. Output: after 5 searches (100 per minute), the first
# export (3 per day) gets 200 and a window of 1440 minutes in memory, but 429 and a window of 1 minute in Redis.
# Why it matters: tests with the default store pass, and in production, one feature uses up the quota of another.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill "$server" 2>/dev/null && wait "$server" || true; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @fastify/rate-limit@11.3.0 fastify@5.12.10 ioredis@6.2.0
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/redis" --save '' >redis.log &
server=$!
for _ in $(seq 100); do env/bin/redis-cli -s redis ping >/dev/null 2>&1 && break; sleep 0.1; done

cat >main.mjs <<'JS'
import rateLimit from '@fastify/rate-limit'
import Fastify from 'fastify'
import { Redis } from 'ioredis'

async function firstExport(options) {
  const app = Fastify()
  await app.register(rateLimit, { global: false, ...options })
  const limits = { search: { max: 100, timeWindow: '1 minute' }, export: { max: 3, timeWindow: '1 day' } }
  for (const [feature, limit] of Object.entries(limits)) {
    const check = app.createRateLimit(limit)
    app.get(`/${feature}`, async (request, reply) => {
      const { isExceeded, ttl } = await check(request)
      return reply.code(isExceeded ? 429 : 200).send(`${Math.ceil(ttl / 60_000)} min`)
    })
  }
  for (let sent = 0; sent < 5; sent++) await app.inject('/search')
  const { statusCode, body } = await app.inject('/export')
  return `${statusCode}, resets in ${body}`
}

const redis = new Redis({ path: 'redis' })
const [inMemory, inRedis] = [await firstExport({}), await firstExport({ redis })]
console.log(`The first export after 5 searches, in memory: ${inMemory}`)
console.log(`The first export after 5 searches, in Redis:  ${inRedis}`)
console.log(`The keys in Redis: ${await redis.keys('*')}`)
redis.disconnect()
if (inMemory !== '200, resets in 1440 min' || inRedis !== '429, resets in 1 min')
  throw new Error('This has changed: expected the limiters to share a counter only in Redis.')
JS
node main.mjs
