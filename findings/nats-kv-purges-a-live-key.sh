#!/usr/bin/env bash
# In NATS's key-value client for JavaScript, purgeDeletes erases a live key that was once deleted and then written again.
#
# Expected: it cleans up only keys that are still deleted.
# Actual: any old enough delete marker in a key's history makes it purge the whole key. No concurrent writer is needed.
# The method is on every bucket, but the TypeScript type KV doesn't list it.
# Seen with @nats-io/kv 3.4.0 and nats-server 2.9.10. Output: the value 500 survives with a history of 1, and is gone with 5.
# Why it matters: housekeeping erases the balance of a customer who left and came back.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill $server 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @nats-io/kv@3.4.0 @nats-io/transport-node@3.4.0
apt-get download nats-server=2.9.10-1+b3 >install.log 2>&1 || { cat install.log; exit 1; }
dpkg-deb -x nats-server_*.deb root

free_port() { node -e "const s = net.createServer().listen(0, '127.0.0.1', () => { console.log(String(s.address().port)); s.close() })"; }
export PORT=$(free_port)
root/usr/sbin/nats-server --addr 127.0.0.1 --port "$PORT" --jetstream --store_dir data >server.log 2>&1 &
server=$!
for _ in $(seq 100); do grep -qs "Server is ready" server.log && break; sleep 0.1; done

cat >main.mjs <<'JS'
import { setTimeout } from 'node:timers/promises'
import { Kvm } from '@nats-io/kv'
import { connect } from '@nats-io/transport-node'

const connection = await connect({ servers: `127.0.0.1:${process.env.PORT}` })
const seen = []
for (const history of [1, 5]) {
  const credits = await new Kvm(connection).create(`credits-${history}`, { history })
  const read = async () => (await credits.get('acme'))?.string() ?? 'gone'
  await credits.put('acme', '10')
  await credits.delete('acme')
  await setTimeout(300)
  await credits.put('acme', '500')
  const before = await read()
  await credits.purgeDeletes(100) // Markers older than 100 ms, instead of 30 minutes.
  seen.push(`${before}, then ${await read()}`)
  console.log(`With a history of ${history}: ${seen.at(-1)}`)
}
await connection.close()
if (seen.join('; ') !== '500, then 500; 500, then gone') throw new Error('This has changed.')
JS
node main.mjs
