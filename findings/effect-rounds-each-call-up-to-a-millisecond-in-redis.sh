#!/usr/bin/env bash
# With its Redis store, Effect's rate limiter delays a burst by seconds, although it uses 1% of the limit.
#
# Expected: in a fixed window of a million calls a minute, none of the first 10,000 waits, as with the store in memory.
# Actual: with onExceeded: 'delay', each call adds its share of the window, 0.06 ms, to the key's lifetime, which the
# script rounds up to a whole millisecond. The limiter infers the window's start from that lifetime, and finds it in the future.
# Seen with effect 4.2.3 and Redis 8.8.0. Output (longest delay): "memory: no wait; Redis: over 5 seconds".
# Why it matters: however high the limit, a key is paced at about 1,000 calls a second, and tests in memory do not show it.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill $server 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund effect@4.2.3 @redis/client@6.4.0
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >server.log &
server=$!
for _ in $(seq 100); do [ "$(env/bin/redis-cli -s socket PING 2>&1)" = PONG ] && break; sleep 0.1; done

cat >main.mjs <<'JS'
import { createClient } from '@redis/client'
import { Duration, Effect } from 'effect'
import { RateLimiter, Redis } from 'effect/persistence'

const client = await createClient({ socket: { path: 'socket' } }).connect()
const redis = Redis.make({
  send: (...command) => Effect.promise(() => client.sendCommand(command)),
  subscribe: () => Effect.die('unused'),
  connect: Effect.die('unused'),
})
const burst = Effect.gen(function* () {
  const limiter = yield* RateLimiter.make
  const call = limiter.consume({ key: 'api', algorithm: 'fixed-window', limit: 1_000_000, window: '1 minute', onExceeded: 'delay' })
  const results = yield* Effect.all(Array(10_000).fill(call), { concurrency: 500 })
  return Math.max(...results.map(({ delay }) => Duration.toMillis(delay)))
})
const seen = []
for (const [name, store] of Object.entries({ memory: RateLimiter.layerStoreMemory, Redis: RateLimiter.layerStoreRedis() })) {
  const ms = await burst.pipe(Effect.provide(store), Effect.provideServiceEffect(Redis.Redis, redis), Effect.scoped, Effect.runPromise)
  seen.push(`${name}: ${ms < 5 ? 'no wait' : ms > 5000 ? 'over 5 seconds' : `${ms} ms`}`)
}
await client.close()
console.log(seen.join('; '))
if (seen.join('; ') !== 'memory: no wait; Redis: over 5 seconds') throw new Error('This has changed.')
JS
node main.mjs
