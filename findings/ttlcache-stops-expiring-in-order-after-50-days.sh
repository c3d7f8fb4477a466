#!/usr/bin/env bash
# After 49.7 days of uptime, @isaacs/ttlcache keeps a short-lived entry for as long as an older, long-lived one.
#
# Expected: an entry with a TTL of 20 ms is gone soon after, whatever else is cached and however old the process is.
# Actual: deadlines from `performance.now()` are the keys of an object, and the purge stops at the first that lies in the future.
# JavaScript sorts such keys only below 2 ** 32 - 1. Larger ones stay in the order of insertion. The script shifts the clock to get there.
# Seen with @isaacs/ttlcache 2.1.5. Output: after 300 ms, the entry is "undefined" on day 49 and still "held" on day 50.
# Why it matters: a cache with mixed TTLs starts to serve stale values after seven weeks, and a restart hides the cause.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @isaacs/ttlcache@2.1.5

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import { TTLCache } from '@isaacs/ttlcache'

const uptime = performance.now.bind(performance)
async function afterExpiry(day) {
  performance.now = () => uptime() + day * 86_400_000
  const cache = new TTLCache()
  cache.set('plan', 'monthly', { ttl: 3_600_000 })
  cache.set('seat', 'held', { ttl: 20 })
  await sleep(300)
  console.log(`Day ${day}: ${cache.get('seat')}`)
  return cache.get('seat')
}
if ((await afterExpiry(49)) !== undefined || (await afterExpiry(50)) !== 'held') throw new Error('This has changed.')
JS
node main.mjs
