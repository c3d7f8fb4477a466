#!/usr/bin/env bash
# When a counter in memcached passes 4,294,967,295, increment() of memjs reports 256.
#
# Expected: 4294967296. The protocol's counters have 64 bits, and a JavaScript number holds this one exactly.
# Actual: memjs multiplies the upper half of the reply by 2^8, where it needs 2^32. The stored value is right.
# Seen with memjs 1.3.2. This script supplies the server's replies itself; memcached 1.6.18 gave the same result. Output: "4294967295, 256, 257".
# Why it matters: a meter of bytes seems to start over at 4 GiB.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund memjs@1.3.2

cat >main.mjs <<'JS'
import { once } from 'node:events'
import { createServer } from 'node:net'
import memjs from 'memjs'

let counter = 2n ** 32n - 2n
const server = createServer((socket) =>
  socket.on('data', (request) => {
    counter += request.readBigUInt64BE(24)
    const reply = Buffer.alloc(32)
    reply.writeUInt16BE(0x8105) // A reply to an increment
    reply.writeUInt32BE(8, 8) // The length of its body
    request.copy(reply, 12, 12, 16) // The request's id
    reply.writeBigUInt64BE(counter, 24)
    socket.write(reply)
  }),
).listen(0, '127.0.0.1')
await once(server, 'listening')

const client = memjs.Client.create(`127.0.0.1:${server.address().port}`, { timeout: 5, conntimeout: 5 })
const seen = []
for (let i = 0; i < 3; i++) seen.push((await client.increment('bytes', 1)).value)
client.close()
server.close()
console.log(seen.join(', '))
if (seen.join(', ') !== '4294967295, 256, 257') throw new Error('This has changed.')
JS
node main.mjs
