#!/usr/bin/env bash
# A Redis script that builds key names from a counter overwrites its own data once the counter has 15 digits.
#
# Expected: 'order-' .. id is exact whenever the number is, which is up to 2^53 (16 digits).
# Actual: concatenation keeps only 14 significant digits, so ten consecutive orders share one or two keys. The same
# number is exact when the script returns it or passes it directly to a command.
# Seen with Redis 8.8.0.
# Why it matters: IDs that start with the date or count microseconds have 15 or 16 digits from day one. No command
# reports an error, and 8 of 10 orders are lost. Use string.format('%d', id) instead.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill "$server" 2>/dev/null && wait "$server" || true; rm -rf "$dir"' EXIT
cd "$dir"
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/redis" --save '' >redis.log &
server=$!
redis() { env/bin/redis-cli -s "$dir/redis" "$@"; }
for _ in $(seq 100); do redis ping >/dev/null 2>&1 && break; sleep 0.1; done

# The date, followed by a seven-digit order number.
redis set last 202612230000000 >/dev/null
for number in $(seq 10); do
  redis eval "local id = redis.call('INCR', KEYS[1])
    redis.call('HSET', KEYS[2], 'order-' .. id, ARGV[1])
    return id" 2 last orders "what customer $number bought"
done
kept=$(redis --raw hkeys orders)
echo "10 orders were stored. Redis has these:"
echo "$kept"
[ "$(wc -l <<<"$kept")" -eq 2 ] || { echo "This has changed: expected 2 orders."; exit 1; }
