#!/usr/bin/env bash
# In Redis, decrementing a stock with INCREX and SATURATE can increase it.
#
# Expected: BYINT -1 LBOUND 10 SATURATE takes only what is above 10, so either one item or none.
# Actual: Redis clamps the result to the bound, even if the counter was already beyond it. A stock of 3 becomes 10, and
# so does a missing key. Likewise, an increment lowers a counter that is above UBOUND.
# Seen with Redis 8.8.0.
# Why it matters: different callers often use different bounds. If the shop must leave 10 items for the service desk,
# and the desk has used 7 of them, the next shop order creates 7 items out of nothing. The only clue is the sign of the
# second number in the reply.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill "$server" 2>/dev/null && wait "$server" || true; rm -rf "$dir"' EXIT
cd "$dir"
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/redis" --save '' >redis.log &
server=$!
redis() { env/bin/redis-cli -s "$dir/redis" --csv "$@"; }
for _ in $(seq 100); do redis ping >/dev/null 2>&1 && break; sleep 0.1; done

redis set stock 10 >/dev/null
desk=$(redis increx stock byint -7 lbound 0 saturate)
shop=$(redis increx stock byint -1 lbound 10 saturate)
unknown=$(redis increx never-stocked byint -1 lbound 10 saturate)
echo "The stock is 10. Each reply is the new stock and the delta."
echo "The desk takes 7, down to 0:                    $desk"
echo "The shop takes 1, down to 10:                   $shop"
echo "The shop takes 1 of an item that never existed: $unknown"
[ "$desk $shop $unknown" = '3,-7 10,7 10,10' ] || { echo "This has changed: expected the stock to grow."; exit 1; }
