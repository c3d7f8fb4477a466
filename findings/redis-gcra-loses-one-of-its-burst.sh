#!/usr/bin/env bash
# The npm package redis-gcra admits only one of two simultaneous requests with a burst of 2, depending on the rate.
#
# Expected: a full bucket admits its whole burst at any rate.
# Actual: it does at 10 or 30 per second, but admits one request less at 6 or 60. Its script adds a fractional interval
# to the Unix time in floating point, and then rounds the remaining tokens down. The missing token is back a millisecond
# later, so this script stops the clock.
# Seen with redis-gcra 0.3.0, ioredis 6.2.0 and Redis 8.8.0.
# Why it matters: an idle customer who sends a burst within the limit gets a rejection, but only on some plans.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill $server 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund --legacy-peer-deps redis-gcra@0.3.0 ioredis@6.2.0
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >server.log &
server=$!
for _ in $(seq 100); do [ "$(env/bin/redis-cli -s socket PING 2>&1)" = PONG ] && break; sleep 0.1; done

cat >burst.mjs <<'JS'
import Redis from 'ioredis'
import createLimiter from 'redis-gcra'

Date.now = () => Date.parse('2027-01-01T00:00Z')
const redis = new Redis(`${process.cwd()}/socket`)
const seen = []
for (const rate of [6, 10, 30, 60]) {
  const limiter = createLimiter({ redis, burst: 2, rate, period: 1000 })
  const results = await Promise.all([1, 2].map(() => limiter.limit({ key: `rate-${rate}` })))
  seen.push(results.filter(({ limited }) => !limited).length)
  console.log(`At ${rate} per second, a burst of 2 admits ${seen.at(-1)}`)
}
redis.disconnect()
if (seen.join() !== '1,2,2,1') throw new Error('This has changed.')
JS
node burst.mjs
