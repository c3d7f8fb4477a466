#!/usr/bin/env bash
# valkey-glide connects at once to two servers that disagree about CLUSTER SLOTS, but takes seconds if there are three.
#
# Expected: more addresses don't slow down a connection, and the client uses the first complete topology.
# Actual: with three or more addresses, it asks each, and unless one reply is more common than all others, it backs off and
# asks again. It picks one of them on the fourth attempt, after about 2 s, which is also its default connection timeout.
# Seen with @valkey/valkey-glide 2.5.3. Output: 1 round of CLUSTER SLOTS for one or two addresses, and 4 rounds for three.
# Why it matters: a proxy or a multi-primary server that names itself as the owner of all slots passes a test with one address.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @valkey/valkey-glide@2.5.3

cat >connect.mjs <<'JS'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { GlideClusterClient, Logger } from '@valkey/valkey-glide'

Logger.setLoggerConfig('off')
let asked = 0
async function serve() {
  const server = createServer((socket) =>
    socket.on('error', () => {}).on('data', (chunk) => {
      for (const command of `${chunk}`.split(/^\*\d+\r\n/m).slice(1)) {
        const isSlots = command.includes('SLOTS')
        if (isSlots) asked += 1
        socket.write(isSlots ? `*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n$9\r\n127.0.0.1\r\n:${socket.localPort}\r\n` : '+OK\r\n')
      }
    }),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return { host: '127.0.0.1', port: server.address().port }
}

const addresses = []
const rounds = []
while (addresses.push(await serve()) <= 3) {
  asked = 0
  const start = performance.now()
  const client = await GlideClusterClient.createClient({ addresses, advancedConfiguration: { connectionTimeout: 20_000 } })
  rounds.push(asked / addresses.length)
  console.log(`${addresses.length} addresses: ${rounds.at(-1)} rounds in ${Math.round(performance.now() - start)} ms`)
  client.close()
}
if (rounds.join() !== '1,1,4') throw new Error('This has changed: expected 1, 1 and 4 rounds.')
process.exit()
JS
node connect.mjs
