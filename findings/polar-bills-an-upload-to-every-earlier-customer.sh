#!/usr/bin/env bash
# Polar's meter for S3, set up as in its README, reports each upload for every customer who came before, too.
#
# Expected: when a, b and c upload 10, 100 and 1000 bytes in turn, each is metered for their own.
# Actual: client(customer) returns the one shared S3 client, after adding another middleware to it that is never removed.
# Seen with @polar-sh/ingestion 0.4.2 and @aws-sdk/client-s3 3.1200.0. This script plays both services.
# Output: "a: 1110 bytes; b: 1100 bytes; c: 1000 bytes".
# Why it matters: the nth upload of a process is billed n times. A test with one upload passes.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @polar-sh/ingestion@0.4.2 @polar-sh/sdk@0.41.5 @aws-sdk/client-s3@3.1200.0

cat >main.mjs <<'JS'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { PutObjectCommand, S3Client } from '@aws-sdk/client-s3'
import { Ingestion } from '@polar-sh/ingestion'
import { S3Strategy } from '@polar-sh/ingestion/strategies/S3'

const events = []
globalThis.fetch = async (request) => {
  events.push(...(await request.json()).events)
  return Response.json({ inserted: 1, duplicates: 0 })
}
const storage = createServer((request, response) => request.resume().on('end', () => response.end()))
await new Promise((resolve) => storage.listen(0, '127.0.0.1', resolve))
const endpoint = `http://127.0.0.1:${storage.address().port}`
const options = { endpoint, region: 'us-east-1', credentials: { accessKeyId: 'test', secretAccessKey: 'test' } }
const meter = Ingestion({ accessToken: 'test' }).strategy(new S3Strategy(new S3Client(options))).ingest('uploads')
const sizes = { a: 10, b: 100, c: 1000 }
for (const [customerId, size] of Object.entries(sizes)) {
  await meter.client({ customerId }).send(new PutObjectCommand({ Bucket: 'files', Key: customerId, Body: Buffer.alloc(size) }))
}
await sleep(500) // Events go out in the background.
storage.close()
const billed = (id) => events.filter((event) => event.customer_id === id).reduce((sum, event) => sum + event.metadata.bytes, 0)
const seen = Object.keys(sizes).map((id) => `${id}: ${billed(id)} bytes`)
console.log(seen.join('; '))
if (seen.join('; ') !== 'a: 1110 bytes; b: 1100 bytes; c: 1000 bytes') throw new Error('This has changed.')
JS
node main.mjs
