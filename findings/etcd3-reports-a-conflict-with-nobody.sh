#!/usr/bin/env bash
# In the npm package etcd3, a transaction that reads a limit and updates a counter conflicts although it runs alone.
#
# Expected: without another writer, every transaction commits.
# Actual: at the default isolation, no written key may be newer than the oldest key that was read. The first write makes
# the counter newer than its limit, so later transactions fail on every retry. Isolation.Serializable works.
# Seen with etcd3 1.1.2 and etcd 3.4.16. Output: ok, STMConflictError, STMConflictError, and then ok with Serializable.
# Why it matters: a quota check passes a test with one call, and then fails with an error that suggests contention.
set -euo pipefail

dir=$(mktemp -d)
server=
trap 'kill $server 2>/dev/null || true; wait 2>/dev/null; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund etcd3@1.1.2
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge etcd=3.4.16 >install.log 2>&1 || { cat install.log; exit 1; }

free_port() { node -e "const s = net.createServer().listen(0, '127.0.0.1', () => { console.log(String(s.address().port)); s.close() })"; }
export PORT=$(free_port)
env/bin/etcd --data-dir data --listen-peer-urls http://127.0.0.1:0 \
  --listen-client-urls "http://127.0.0.1:$PORT" --advertise-client-urls "http://127.0.0.1:$PORT" >server.log 2>&1 &
server=$!
for _ in $(seq 20); do env/bin/etcdctl --endpoints "127.0.0.1:$PORT" endpoint health >/dev/null 2>&1 && break; sleep 0.5; done

cat >main.mjs <<'JS'
import { Etcd3 } from 'etcd3'

const SERIALIZABLE = 1 // Isolation is a const enum, which only TypeScript sees.
const etcd = new Etcd3({ hosts: `http://127.0.0.1:${process.env.PORT}` })
await etcd.put('limit').value(100)
async function useOne(transaction) {
  const limit = await transaction.get('limit').number()
  const used = (await transaction.get('used').number()) ?? 0
  if (used < limit) await transaction.put('used').value(used + 1)
}
const seen = []
for (const options of [{}, {}, {}, { isolation: SERIALIZABLE }]) {
  seen.push(await etcd.stm(options).transact(useOne).then(() => 'ok', (error) => error.constructor.name))
  console.log(`${JSON.stringify(options)}: ${seen.at(-1)}, used ${await etcd.get('used')}`)
}
etcd.close()
if (seen.join() !== 'ok,STMConflictError,STMConflictError,ok') throw new Error('This has changed.')
JS
node main.mjs
