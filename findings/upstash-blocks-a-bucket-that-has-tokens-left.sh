#!/usr/bin/env bash
# After Upstash's token bucket refuses one costly request, it refuses cheap ones too, although most of its tokens are left.
#
# Expected: with 70 tokens, a request for 80 fails and one for 1 succeeds. The local cache is documented as a way to save
# round trips for callers that have used up their limit, so it should not change the answer.
# Actual: the cache, which is on by default, takes any refusal for an empty bucket, and repeats it until the next refill.
# Seen with @upstash/ratelimit 2.2.3. Its scripts run on Redis 8.8.0 here, minus a locking flag that only Upstash knows.
# Output: "no cache: 30 granted, 80 refused, 1 granted, 69 left; default: 30 granted, 80 refused, 1 refused, 70 left".
# Why it matters: one long prompt costs a customer the rest of the day's tokens, but only in the process that saw it.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill $server 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund --legacy-peer-deps @upstash/ratelimit@2.2.3 @redis/client@6.4.0
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >server.log &
server=$!
for _ in $(seq 100); do [ "$(env/bin/redis-cli -s socket PING 2>&1)" = PONG ] && break; sleep 0.1; done

cat >main.mjs <<'JS'
import { createClient } from '@redis/client'
import { Ratelimit } from '@upstash/ratelimit'

const client = await createClient({ socket: { path: 'socket' } }).connect()
const redis = {
  evalsha: (hash, keys, args) => client.evalSha(hash, { keys, arguments: args.map(String) }),
  eval: (script, keys, args) => client.eval(script.replace(' flags=allow-key-locking', ''), { keys, arguments: args.map(String) }),
}
const seen = []
for (const [name, options] of Object.entries({ 'no cache': { ephemeralCache: false }, default: {} })) {
  const bucket = new Ratelimit({ redis, limiter: Ratelimit.tokenBucket(100, '1 d', 100), ...options })
  const answers = []
  for (const rate of [30, 80, 1]) answers.push(`${rate} ${(await bucket.limit(name, { rate })).success ? 'granted' : 'refused'}`)
  seen.push(`${name}: ${answers.join(', ')}, ${(await bucket.getRemaining(name)).remaining} left`)
}
await client.close()
console.log(seen.join('; '))
if (seen.join('; ') !== 'no cache: 30 granted, 80 refused, 1 granted, 69 left; default: 30 granted, 80 refused, 1 refused, 70 left') throw new Error('This has changed.')
JS
node main.mjs
