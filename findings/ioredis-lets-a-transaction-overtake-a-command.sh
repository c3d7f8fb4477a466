#!/usr/bin/env bash
# With `enableAutoPipelining`, ioredis sends a transaction ahead of an earlier command on the same key and connection.
#
# Expected: commands run in the order of the calls. The README presents the option as needing no changes to the code.
# Actual: single commands wait in a queue, while exec() writes at once. The README mentions that transactions
# travel separately, but that passage doesn't warn about order.
# Seen with ioredis 6.2.0 and Redis 8.8.0. Output: SET 10 and then a DECR in MULTI leave 9 without the option, and 10 with it.
# Why it matters: an option for throughput lets a refill erase a later sale.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill $server 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund ioredis@6.2.0
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >server.log &
server=$!
for _ in $(seq 100); do [ "$(env/bin/redis-cli -s socket PING 2>&1)" = PONG ] && break; sleep 0.1; done

cat >main.mjs <<'JS'
import Redis from 'ioredis'

const seen = []
for (const enableAutoPipelining of [false, true]) {
  const redis = new Redis(`${process.cwd()}/socket`, { enableAutoPipelining })
  await redis.del('stock')
  await Promise.all([redis.set('stock', 10), redis.multi().decr('stock').exec()])
  seen.push(await redis.get('stock'))
  console.log(`With enableAutoPipelining: ${enableAutoPipelining}, the stock is ${seen.at(-1)}`)
  redis.disconnect()
}
if (seen.join() !== '9,10') throw new Error('This has changed.')
JS
node main.mjs
