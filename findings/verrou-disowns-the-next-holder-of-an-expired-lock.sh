#!/usr/bin/env bash
# With Verrou's memory driver, whoever takes over an expired lock cannot release it.
#
# Expected: as with the Redis driver, the new holder owns the lock, and `run` returns the result of its callback.
# Actual: the entry keeps its first owner. `run` does the work, throws E_LOCK_NOT_OWNED and leaves the lock held.
# That lock has to expire too, so the same happens to each later holder.
# Seen with @verrou/core 0.5.2, ioredis 5.8.2 and Redis 8.8.0. Output: three jobs run with either driver. They all return
# with Redis, and all throw E_LOCK_NOT_OWNED in memory.
# Why it matters: after one abandoned lock, every job on that key is done but reported as failed.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill $server 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @verrou/core@0.5.2 ioredis@5.8.2
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >server.log &
server=$!
for _ in $(seq 100); do [ "$(env/bin/redis-cli -s socket PING 2>&1)" = PONG ] && break; sleep 0.1; done

cat >main.mjs <<'JS'
import { LockFactory } from '@verrou/core'
import { MemoryStore } from '@verrou/core/drivers/memory'
import { RedisStore } from '@verrou/core/drivers/redis'
import Redis from 'ioredis'

const connection = new Redis(`${process.cwd()}/socket`)
const seen = []
for (const store of [new RedisStore({ connection }), new MemoryStore()]) {
  const locks = new LockFactory(store)
  await locks.createLock('invoice', 50).acquire()
  let ran = 0
  const results = []
  for (let job = 0; job < 3; job += 1) {
    const run = locks.createLock('invoice', 1000).run(async () => (ran += 1))
    results.push(await run.then(() => 'returned', (error) => error.code))
  }
  console.log(`${store.constructor.name}: ${ran} jobs ran: ${results.join(', ')}`)
  seen.push(`${ran} ${[...new Set(results)]}`)
}
connection.disconnect()
if (seen.join() !== '3 returned,3 E_LOCK_NOT_OWNED') throw new Error('This has changed.')
JS
node main.mjs
