#!/usr/bin/env bash
# With its retry budget used up, @grpc/grpc-js still waits out the delay of a retry before it reports the failure.
#
# Expected: the call fails at once. According to gRFC A6, a throttled retry doesn't block.
# Actual: retryThrottling is consulted only after the delay. If the deadline comes first, the server's status is lost.
# Seen with @grpc/grpc-js 1.14.7. Output: 1 attempt and UNAVAILABLE after 1 s, though the server answered at once.
# With a timeout of 1 s, 1 attempt and DEADLINE_EXCEEDED.
# Why it matters: a server sheds load so that calls fail fast, but each of them waits in the client.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @grpc/grpc-js@1.14.7

cat >main.mjs <<'JS'
import { Client, credentials, Metadata, Server, ServerCredentials, status } from '@grpc/grpc-js'

let attempts
function handle(_, done) {
  attempts += 1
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

const seen = []
for (const timeout of ['10s', '1s']) {
  attempts = 0
  // The first failure empties this budget.
  const client = connect(port, { retryPolicy, timeout }, { retryThrottling: { maxTokens: 1, tokenRatio: 0.1 } })
  const start = Date.now()
  const code = await call(client)
  const elapsed = Date.now() - start
  console.log({ timeout, attempts, code, elapsed })
  seen.push(attempts, code, elapsed > 950)
  client.close()
}
server.forceShutdown()
if (seen.join() !== '1,UNAVAILABLE,true,1,DEADLINE_EXCEEDED,true') throw new Error('This has changed.')
JS
node main.mjs
