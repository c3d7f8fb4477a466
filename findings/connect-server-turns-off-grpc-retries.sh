#!/usr/bin/env bash
# A gRPC client's retry policy has no effect on an error that the handler of a Connect server throws.
#
# Expected: UNAVAILABLE is retried, whichever library serves it. gRFC A6 asks servers to send early errors as trailers only.
# Actual: Connect sends headers ahead of the error, and a client that has seen headers doesn't retry.
# Seen with @connectrpc/connect-node 2.4.1 and @grpc/grpc-js 1.14.7. Output: 4 attempts at grpc-js, and 1 at Connect.
# Why it matters: a service that moves to Connect returns the same status, but its clients stop retrying.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @grpc/grpc-js@1.14.7 @connectrpc/connect@2.4.1 @connectrpc/connect-node@2.4.1 @bufbuild/protobuf@2.17.0

cat >main.mjs <<'JS'
import { once } from 'node:events'
import { createServer } from 'node:http2'
import { create, createFileRegistry } from '@bufbuild/protobuf'
import { FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt'
import { Code, ConnectError } from '@connectrpc/connect'
import { connectNodeAdapter } from '@connectrpc/connect-node'
import { Client, credentials, Server, ServerCredentials, status } from '@grpc/grpc-js'

const Test = createFileRegistry(create(FileDescriptorProtoSchema, {
  name: 'test.proto',
  syntax: 'proto3',
  messageType: [{ name: 'Empty' }],
  service: [{ name: 'Test', method: [{ name: 'Call', inputType: '.Empty', outputType: '.Empty' }] }],
}), () => {}).getService('Test')
let attempts
function handle(_, done) {
  attempts += 1
  done({ code: status.UNAVAILABLE })
}
function refuse() {
  attempts += 1
  throw new ConnectError('busy', Code.Unavailable)
}
const same = (bytes) => bytes
const server = new Server()
server.register('/Test/Call', handle, same, same, 'unary')
const port = await new Promise((resolve) =>
  server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (_, port) => resolve(port)))
const other = createServer(connectNodeAdapter({ routes: (router) => router.service(Test, { call: refuse }) }))
await once(other.listen(0, '127.0.0.1'), 'listening')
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
for (const [name, target] of [['grpc-js', port], ['Connect', other.address().port]]) {
  attempts = 0
  const client = connect(target, { retryPolicy })
  const code = await call(client)
  console.log(name, { code, attempts })
  seen.push(code, attempts)
  client.close()
}
server.forceShutdown()
other.close()
if (seen.join() !== 'UNAVAILABLE,4,UNAVAILABLE,1') throw new Error('This has changed.')
JS
node main.mjs
