#!/usr/bin/env bash
# With a 30-day window in Redis, a request that waits in RateLimiterQueue is charged again about every millisecond.
#
# Expected: the request sleeps until the window ends, as it does with a window of 24 days.
# Actual: the queue passes the rest of the window to setTimeout, which turns more than 2^31 - 1 ms (24.8 days) into 1 ms.
# Each time it wakes, it calls consume, which adds to the counter even though it rejects. The package documents a limit of
# 24 days only for its memory store.
# Seen with rate-limiter-flexible 11.7.1 and Redis 8.8.0. Output: after 10 admitted requests and one that has waited for two
# seconds, the counter is 11 with a window of 24 days, and in the hundreds or thousands with one of 30 days.
# Why it matters: it happens only if a monthly quota runs out in its first five days. The recorded usage is then meaningless,
# and a higher limit is used up at once. The only clue is Node's TimeoutOverflowWarning.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill "$server" 2>/dev/null && wait "$server" || true; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund rate-limiter-flexible@11.7.1 ioredis@6.2.0
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/redis" --save '' >redis.log &
server=$!
for _ in $(seq 100); do env/bin/redis-cli -s redis ping >/dev/null 2>&1 && break; sleep 0.1; done

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import { Redis } from 'ioredis'
import { RateLimiterQueue, RateLimiterRedis } from 'rate-limiter-flexible'

process.removeAllListeners('warning')
const storeClient = new Redis({ path: 'redis' })
async function usageWith(days) {
  const limiter = new RateLimiterRedis({ storeClient, keyPrefix: `${days}d`, points: 10, duration: days * 86_400 })
  const queue = new RateLimiterQueue(limiter)
  for (let sent = 0; sent < 10; sent++) await queue.removeTokens(1, 'mails')
  queue.removeTokens(1, 'mails')
  await sleep(2_000)
  const { consumedPoints } = await limiter.get('mails')
  console.log(`${days} days: 10 requests were admitted, 1 is waiting, and the counter is ${consumedPoints}`)
  return consumedPoints
}
const [short, long] = [await usageWith(24), await usageWith(30)]
if (short !== 11 || long < 50) throw new Error('This has changed: expected only the longer window to keep counting.')
process.exit()
JS
node main.mjs
