#!/usr/bin/env bash
# With the defaults of the AWS SDK, Polar's meter for S3 reports 0 bytes for a file that is uploaded as a stream.
#
# Expected: the file's size, however the app reads it, especially since the command states its ContentLength.
# Actual: to append a checksum to a stream, the SDK sends chunks and moves the size to x-amz-decoded-content-length.
# The meter reads only Content-Length, and takes its absence for 0.
# Seen with @polar-sh/ingestion 0.4.2 and @aws-sdk/client-s3 3.1200.0. This script plays both services.
# Output (bytes metered): "buffer: 50000; stream: 0; stream without checksum: 50000".
# Why it matters: an app that switches to streams to save memory stops recording usage, without an error.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @polar-sh/ingestion@0.4.2 @polar-sh/sdk@0.41.5 @aws-sdk/client-s3@3.1200.0

cat >main.mjs <<'JS'
import { createReadStream, readFileSync, writeFileSync } from 'node:fs'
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
writeFileSync('file', Buffer.alloc(50_000))
for (const [Key, read, requestChecksumCalculation] of [
  ['buffer', readFileSync],
  ['stream', createReadStream],
  ['stream without checksum', createReadStream, 'WHEN_REQUIRED'],
]) {
  const s3 = new S3Client({ ...options, requestChecksumCalculation })
  const meter = Ingestion({ accessToken: 'test' }).strategy(new S3Strategy(s3)).ingest('uploads')
  await meter.client({ customerId: 'a' }).send(new PutObjectCommand({ Bucket: 'files', Key, Body: read('file'), ContentLength: 50_000 }))
  await sleep(300) // Events go out in the background.
}
storage.close()
const seen = events.map(({ metadata }) => `${metadata.key}: ${metadata.bytes}`)
console.log(seen.join('; '))
if (seen.join('; ') !== 'buffer: 50000; stream: 0; stream without checksum: 50000') throw new Error('This has changed.')
JS
node main.mjs
