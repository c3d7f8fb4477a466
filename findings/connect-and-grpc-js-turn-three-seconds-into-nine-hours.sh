#!/usr/bin/env bash
# A Connect client's timeout of 10000 / 3 ms reaches a @grpc/grpc-js server as nine hours, and one of 5000.5 ms as 5 ms.
#
# Expected: a fraction of a millisecond is rounded away, as in setTimeout.
# Actual: Connect writes the fraction into grpc-timeout, which allows none. The server reads the last digits, up to eight.
# Seen with @connectrpc/connect-node 2.4.1 and @grpc/grpc-js 1.14.7.
# Output: the handler has 5 s left for 5000 ms, 33333 s for 10000 / 3 ms, and 5000.5 ms fails a call that takes 200 ms.
# Why it matters: a timeout that is computed from performance.now(), or with jitter, is rarely a whole number.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @grpc/grpc-js@1.14.7 @connectrpc/connect@2.4.1 @connectrpc/connect-node@2.4.1 @bufbuild/protobuf@2.17.0

cat >main.mjs <<'JS'
import { create, createFileRegistry } from '@bufbuild/protobuf'
import { FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt'
import { Code, createClient } from '@connectrpc/connect'
import { createGrpcTransport } from '@connectrpc/connect-node'
import { Server, ServerCredentials } from '@grpc/grpc-js'

const Test = createFileRegistry(create(FileDescriptorProtoSchema, {
  name: 'test.proto',
  syntax: 'proto3',
  messageType: [{ name: 'Empty' }],
  service: [{ name: 'Test', method: [{ name: 'Call', inputType: '.Empty', outputType: '.Empty' }] }],
}), () => {}).getService('Test')
let seconds
function handle(call, done) {
  seconds = Math.round((call.getDeadline() - Date.now()) / 1000)
  setTimeout(done, 200, null, call.request)
}
const same = (bytes) => bytes
const server = new Server()
server.register('/Test/Call', handle, same, same, 'unary')
const port = await new Promise((resolve) =>
  server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (_, port) => resolve(port)))

const client = createClient(Test, createGrpcTransport({ baseUrl: `http://127.0.0.1:${port}` }))
const seen = []
for (const timeoutMs of [5000, 10000 / 3, 5000.5]) {
  seen.push(await client.call({}, { timeoutMs }).then(() => `${seconds} s left`, ({ code }) => Code[code]))
  console.log(timeoutMs, 'ms:', seen.at(-1))
}
server.forceShutdown()
if (seen.join() !== '5 s left,33333 s left,DeadlineExceeded') throw new Error('This has changed.')
JS
node main.mjs
