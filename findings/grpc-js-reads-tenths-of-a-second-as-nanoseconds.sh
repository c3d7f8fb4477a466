#!/usr/bin/env bash
# In a service config, @grpc/grpc-js reads a timeout of "0.9s" as 9 nanoseconds.
#
# Expected: "0.9s", "0.900s" and "0.900000000s" are one duration, which is enough for a call that takes 50 ms.
# Actual: the digits after the point become the number of nanoseconds, however many there are.
# Seen with @grpc/grpc-js 1.14.7. Output: DEADLINE_EXCEEDED for the first two, and OK for the third.
# Why it matters: a rate limit check usually gets less than a second. With such a timeout, every call fails.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @grpc/grpc-js@1.14.7

cat >main.mjs <<'JS'
import { Client, credentials, Server, ServerCredentials, status } from '@grpc/grpc-js'

const handle = ({ request }, done) => setTimeout(done, 50, null, request)
const same = (bytes) => bytes
const server = new Server()
server.register('/Test/Call', handle, same, same, 'unary')
const port = await new Promise((resolve) =>
  server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (_, port) => resolve(port)))
const connect = (port, method, rest) => new Client(`127.0.0.1:${port}`, credentials.createInsecure(), {
  'grpc.enable_http_proxy': 0,
  'grpc.service_config': JSON.stringify({ methodConfig: [{ name: [{ service: 'Test' }], ...method }], ...rest }),
})
const call = (client) => new Promise((resolve) =>
  client.makeUnaryRequest('/Test/Call', same, same, Buffer.of(), (error) => resolve(status[error?.code ?? 0])))

const seen = []
for (const timeout of ['0.9s', '0.900s', '0.900000000s']) {
  const client = connect(port, { timeout })
  seen.push(await call(client))
  console.log(timeout, seen.at(-1))
  client.close()
}
server.forceShutdown()
if (seen.join() !== 'DEADLINE_EXCEEDED,DEADLINE_EXCEEDED,OK') throw new Error('This has changed.')
JS
node main.mjs
