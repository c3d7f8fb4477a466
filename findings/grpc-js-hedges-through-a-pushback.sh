#!/usr/bin/env bash
# A hedging @grpc/grpc-js client keeps sending attempts after the server has asked it to wait.
#
# Expected: after a grpc-retry-pushback-ms of 1000, the next attempt comes a second later. gRFC A6 says so for both policies.
# Actual: a retry waits, but the hedging timer keeps running, so all attempts are used up within that second.
# Seen with @grpc/grpc-js 1.14.7. Output: 1 attempt in the first 950 ms with retryPolicy, and 4 with hedgingPolicy.
# Why it matters: an overloaded server that refuses a call at once, and asks for a pause, gets it three more times.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @grpc/grpc-js@1.14.7

cat >main.mjs <<'JS'
import { Client, credentials, Metadata, Server, ServerCredentials, status } from '@grpc/grpc-js'

let times
function handle(_, done) {
  times.push(performance.now())
  const metadata = new Metadata()
  metadata.set('grpc-retry-pushback-ms', '1000')
  done({ code: status.UNAVAILABLE, metadata })
}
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
const retryPolicy = {
  maxAttempts: 4, initialBackoff: '0.01s', maxBackoff: '0.01s', backoffMultiplier: 1, retryableStatusCodes: ['UNAVAILABLE'],
}
const hedgingPolicy = { maxAttempts: 4, hedgingDelay: '0.2s', nonFatalStatusCodes: ['UNAVAILABLE'] }

const seen = []
for (const policy of [{ retryPolicy }, { hedgingPolicy }]) {
  times = []
  const client = connect(port, policy)
  await call(client)
  seen.push(times.filter((time) => time - times[0] < 950).length)
  console.log(Object.keys(policy)[0], 'attempts in the first 950 ms:', seen.at(-1))
  client.close()
}
server.forceShutdown()
if (seen.join() !== '1,4') throw new Error('This has changed.')
JS
node main.mjs
