#!/usr/bin/env bash
# A @grpc/grpc-js server fails a call at once if its deadline is 30 days away.
#
# Expected: a call that takes 200 ms succeeds with any later deadline. The protocol allows up to 99,999,999 hours.
# Actual: it succeeds with 24 days, gets DEADLINE_EXCEEDED with 30 days, and succeeds again with 60 days, because the
# server truncates the timeout to a signed 32-bit number of milliseconds.
# Seen with @grpc/grpc-js 1.14.7.
# Why it matters: a distant deadline is a common way to say "no timeout". The handler still runs, so its effects remain.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @grpc/grpc-js@1.14.7

cat >call.mjs <<'JS'
import { Client, credentials, Server, ServerCredentials, status } from '@grpc/grpc-js'

const same = (bytes) => bytes
const server = new Server()
server.register('/test/Echo', ({ request }, done) => setTimeout(done, 200, null, request), same, same, 'unary')
const port = await new Promise((resolve) =>
  server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (_, port) => resolve(port)))
const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), { 'grpc.enable_http_proxy': 0 })
const seen = []
for (const days of [24, 30, 60]) {
  const deadline = Date.now() + days * 86_400_000
  const error = await new Promise((resolve) =>
    client.makeUnaryRequest('/test/Echo', same, same, Buffer.of(1), { deadline }, resolve))
  seen.push(status[error?.code ?? 0])
  console.log(`a deadline in ${days} days: ${seen.at(-1)}`)
}
client.close()
server.forceShutdown()
if (seen.join() !== 'OK,DEADLINE_EXCEEDED,OK') throw new Error('This has changed.')
JS
node --no-warnings call.mjs
