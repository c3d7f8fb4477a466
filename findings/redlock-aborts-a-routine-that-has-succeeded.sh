#!/usr/bin/env bash
# Redlock's `using` signals a lost lock after it has returned, if the routine ended while an extension was under way.
#
# Expected: once the routine has succeeded and its lock is released, no timer is left and the signal stays quiet.
# Actual: `using` clears its timer first and then waits for the extension, which sets a new one. That timer later tries to
# extend the released lock, and aborts the signal.
# Seen with @sesamecare-oss/redlock 1.4.0, ioredis 5.8.2 and Redis 8.8.0. Output: not aborted on return in either case,
# but aborted 2 seconds later if the routine ended during the extension.
# Why it matters: an abort listener that undoes the work or raises an alarm now and then fires for a job that went well.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill $server 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @sesamecare-oss/redlock@1.4.0 ioredis@5.8.2
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge redis-server=8.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

env/bin/redis-server --port 0 --unixsocket "$dir/socket" --save '' >server.log &
server=$!
for _ in $(seq 100); do [ "$(env/bin/redis-cli -s socket PING 2>&1)" = PONG ] && break; sleep 0.1; done

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import { Redlock } from '@sesamecare-oss/redlock'
import Redis from 'ioredis'

const redis = new Redis(`${process.cwd()}/socket`)
const redlock = new Redlock([redis], { automaticExtensionThreshold: 4000 })
const seen = []
for (const when of ['after', 'during']) {
  const signal = await redlock.using([when], 5000, async (signal) => {
    // The next reply is that of the first extension. Delay it a little, as a network would.
    const sent = redis.stream.bytesWritten
    redis.stream.pause()
    while (redis.stream.bytesWritten === sent) await sleep(5)
    setTimeout(() => redis.stream.resume(), 20)
    if (when === 'after') await redis.ping().then(() => sleep(1))
    return signal
  })
  const onReturn = signal.aborted
  await sleep(2000)
  console.log(`Ended ${when} an extension. Aborted on return: ${onReturn}. Aborted later: ${signal.aborted}.`)
  seen.push(`${onReturn} ${signal.aborted}`)
}
redis.disconnect()
if (seen.join() !== 'false false,false true') throw new Error('This has changed.')
JS
node main.mjs
