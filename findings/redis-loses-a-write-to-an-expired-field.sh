#!/usr/bin/env bash
# In Redis, HSETEX with KEEPTTL acknowledges a write to a field that has just expired, and then loses it.
#
# Expected: an expired field is absent, so the write creates it anew. SET with KEEPTTL does that for a key.
# Actual: until the background sweep removes the field, the new value inherits the deadline in the past. Reading the
# field first makes the same write last. The script tries 20 times, since the sweep can get there first.
# Seen with Redis 8.8.0. Output: of 20 writes, 0 are lost to a key, 0 to a field that was read, and most to a field.
# Why it matters: the first value stored after the end of a window disappears, depending on timing.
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
import { setTimeout as sleep } from 'node:timers/promises'
import Redis from 'ioredis'

const redis = new Redis(`${process.cwd()}/socket`)
const send = (command) => redis.call(...command.split(' '))
const lost = { key: 0, readField: 0, field: 0 }
for (let attempt = 0; attempt < 20; attempt += 1) {
  await send('SET key old PX 2')
  await send('HSETEX hash PX 2 FIELDS 2 readField old field old')
  await sleep(10)
  await send('HGET hash readField')
  await send('SET key new KEEPTTL')
  if ((await send('GET key')) !== 'new') lost.key += 1
  for (const name of ['readField', 'field']) {
    if ((await send(`HSETEX hash KEEPTTL FIELDS 1 ${name} new`)) !== 1) throw new Error('The write was refused.')
    if ((await send(`HGET hash ${name}`)) !== 'new') lost[name] += 1
  }
}
redis.disconnect()
console.log('Lost, of 20 writes:', lost)
if (lost.key !== 0 || lost.readField !== 0 || lost.field === 0) throw new Error('This has changed.')
JS
node main.mjs
