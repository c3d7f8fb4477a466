#!/usr/bin/env bash
# In redis-semaphore, a one-minute lease is lost within seconds because another holder came and went with a shorter one.
#
# Expected: `lockTimeout` applies to the holder that sets it, and a holder that has released affects nobody.
# Actual: each acquisition sets the expiry of the shared key to its own timeout, even if that shortens it.
# Seen with redis-semaphore 5.8.0, ioredis 6.2.0 and Redis 8.8.0, with at most 2 of 10 places taken.
# Output: the lease is kept after a visitor with a timeout of 60000 ms, and lost after one with 200 ms.
# Why it matters: when quick and slow jobs share a semaphore, or a rollout lowers the timeout, healthy jobs lose their place.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill $server 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund redis-semaphore@5.8.0 ioredis@6.2.0
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >server.log &
server=$!
for _ in $(seq 100); do [ "$(env/bin/redis-cli -s socket PING 2>&1)" = PONG ] && break; sleep 0.1; done

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import Redis from 'ioredis'
import { Semaphore } from 'redis-semaphore'

const redis = new Redis(`${process.cwd()}/socket`)
const seen = []
for (const lockTimeout of [60_000, 200]) {
  const key = `jobs-${lockTimeout}`
  let state = 'kept'
  const onLockLost = () => (state = 'lost')
  const holder = new Semaphore(redis, key, 10, { lockTimeout: 60_000, refreshInterval: 2000, onLockLost })
  await holder.acquire()
  const visitor = new Semaphore(redis, key, 10, { lockTimeout, refreshInterval: 0 })
  await visitor.acquire()
  await visitor.release()
  await sleep(3000)
  console.log(`After a visitor with a timeout of ${lockTimeout} ms, the one-minute lease is ${state}`)
  seen.push(state)
  await holder.release()
}
redis.disconnect()
if (seen.join() !== 'kept,lost') throw new Error('This has changed.')
JS
node main.mjs
