#!/usr/bin/env bash
# With payload validation and Redis, the idempotency utility of Powertools for AWS Lambda rejects an identical retry as a different payload.
#
# Expected: the retry gets the first result, and only a different amount under the same key is rejected.
# Actual: CachePersistenceLayer stores the payload's hash while the call runs, and leaves it out when it stores the result.
# Seen with @aws-lambda-powertools/idempotency 2.35.0 and Redis 8.8.0.
# Output: "without validation: receipt 1, receipt 1; with validation: receipt 1, IdempotencyValidationError".
# Why it matters: a caller that lost the answer to a successful payment is told that its request is wrong.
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
import { IdempotencyConfig, makeIdempotent } from '@aws-lambda-powertools/idempotency'
import { CachePersistenceLayer } from '@aws-lambda-powertools/idempotency/cache'
import { createClient } from '@redis/client'

const client = await createClient({ socket: { path: 'socket' } }).connect()
const context = { getRemainingTimeInMillis: () => 60_000 }
const seen = []
for (const payloadValidationJmesPath of [undefined, 'amount']) {
  await client.flushAll()
  let payments = 0
  const pay = makeIdempotent(async () => `receipt ${++payments}`, {
    persistenceStore: new CachePersistenceLayer({ client }),
    config: new IdempotencyConfig({ eventKeyJmesPath: 'id', payloadValidationJmesPath }),
  })
  const send = () => pay({ id: 'order-1', amount: 5 }, context).catch((error) => error.name)
  seen.push(`${payloadValidationJmesPath ? 'with' : 'without'} validation: ${await send()}, ${await send()}`)
}
await client.close()
console.log(seen.join('; '))
if (seen.join('; ') !== 'without validation: receipt 1, receipt 1; with validation: receipt 1, IdempotencyValidationError') throw new Error('This has changed.')
JS
node main.mjs
