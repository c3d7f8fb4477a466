#!/usr/bin/env bash
# Inside MULTI, Redis WAIT counts a replica that has not received the transaction.
#
# Expected: WAIT cannot block inside a transaction, so it returns 0 or an error, since no replica can have the write
# yet.
# Actual: WAIT counts the replicas that have the connection's writes from before the transaction. It returns 1 even
# though the only replica is paused. The same WAIT after EXEC returns 0.
# Seen with Redis 8.8.0.
# Why it matters: some clients wrap pipelines in MULTI by default. A program that pipelines INCR and WAIT then sees a
# success, and confirms a count that a failover can lose.
set -euo pipefail

dir=$(mktemp -d)
servers=()
trap 'kill -KILL "${servers[@]}" 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
cd "$dir"
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

port=$(node -e "const s = net.createServer().listen(0, '127.0.0.1', () => {
  process.stdout.write(String(s.address().port))
  s.close()
})")
env/bin/redis-server --bind 127.0.0.1 --port "$port" --save '' --repl-diskless-sync-delay 0 >primary.log &
servers+=($!)
env/bin/redis-server --port 0 --unixsocket "$dir/replica" --save '' --replicaof 127.0.0.1 "$port" >replica.log &
servers+=($!)
# Sends the commands on one connection, and prints the last reply.
last() { printf '%s\n' "$@" | env/bin/redis-cli -p "$port" --csv 2>&1 | tail -n 1; }
for _ in $(seq 100); do [ "$(last 'SET orders 0' 'WAIT 1 100')" = 1 ] && break; sleep 0.1; done

kill -STOP "${servers[1]}"
inside=$(last MULTI 'INCR orders' 'WAIT 1 500' EXEC)
after=$(last MULTI 'INCR orders' EXEC 'WAIT 1 500')
echo "The only replica is paused."
echo "Replicas reported by WAIT before EXEC: ${inside#*,}"
echo "Replicas reported by WAIT after EXEC:  $after"
[ "$inside $after" = '1,1 0' ] || { echo "This has changed: expected 1 and 0."; exit 1; }
