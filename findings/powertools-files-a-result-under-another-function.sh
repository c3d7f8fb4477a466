#!/usr/bin/env bash
# When two idempotent functions of Powertools for AWS Lambda share a store and overlap, one saves its result under the other's `keyPrefix`.
#
# Expected: their prefixes keep them apart, as they do when the calls take turns.
# Actual: each call writes its prefix into the store object, and the key is computed again when a call ends. The first
# function's own record stays in progress. The warning about a store shared by different configurations does not appear.
# Seen with @aws-lambda-powertools/idempotency 2.35.0 and Redis 8.8.0. Output, for a retry of both after the invocation's deadline:
# "in turn: charge() gives charge 1, ship() gives parcel 1; overlapping: charge() gives charge 2, ship() gives charge 1".
# Why it matters: a charge that succeeded runs again, and the other function replays a result that it never returned.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill $server 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @aws-lambda-powertools/idempotency@2.35.0 @redis/client@6.4.0
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >server.log &
server=$!
for _ in $(seq 100); do [ "$(env/bin/redis-cli -s socket PING 2>&1)" = PONG ] && break; sleep 0.1; done

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import { IdempotencyConfig, makeIdempotent } from '@aws-lambda-powertools/idempotency'
import { CachePersistenceLayer } from '@aws-lambda-powertools/idempotency/cache'
import { createClient } from '@redis/client'

const client = await createClient({ socket: { path: 'socket' } }).connect()
const config = new IdempotencyConfig({})
config.registerLambdaContext({ getRemainingTimeInMillis: () => 2000 })
const seen = []
for (const mode of ['in turn', 'overlapping']) {
  const persistenceStore = new CachePersistenceLayer({ client })
  let charges = 0
  let parcels = 0
  const charge = makeIdempotent(() => sleep(500, `charge ${++charges}`), { persistenceStore, config, keyPrefix: 'charge' })
  const ship = makeIdempotent(async () => `parcel ${++parcels}`, { persistenceStore, config, keyPrefix: 'ship' })
  const order = { id: mode }
  const charging = charge(order)
  if (mode === 'in turn') await charging
  await Promise.all([charging, ship(order)])
  await sleep(2000)
  seen.push(`${mode}: charge() gives ${await charge(order)}, ship() gives ${await ship(order)}`)
}
await client.close()
console.log(seen.join('; '))
const recorded = 'in turn: charge() gives charge 1, ship() gives parcel 1; overlapping: charge() gives charge 2, ship() gives charge 1'
if (seen.join('; ') !== recorded) throw new Error('This has changed.')
JS
node main.mjs
