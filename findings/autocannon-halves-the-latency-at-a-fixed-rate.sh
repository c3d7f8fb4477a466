#!/usr/bin/env bash
# With a fixed rate, autocannon reports a median latency of half of what every request took.
#
# Expected: at one request per second, a server that takes 400 ms delays no request, so there is nothing to correct.
# Actual: the correction for coordinated omission assumes a request every millisecond, rather than every second. Each
# response adds made-up samples of 399 ms, 398 ms and so on, down to 1 ms.
# Seen with autocannon 9.0.0. Output, for three requests: about 1200 samples with a median of about 200 ms. With
# ignoreCoordinatedOmission, 3 samples with a median of about 400 ms.
# Why it matters: a correction that is meant to expose slowness makes the server look twice as fast.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund autocannon@9.0.0

cat >main.mjs <<'JS'
import { once } from 'node:events'
import { createServer } from 'node:http'
import autocannon from 'autocannon'

const server = createServer((_, response) => setTimeout(() => response.end(), 400)).listen(0, '127.0.0.1')
await once(server, 'listening')
const options = { url: `http://127.0.0.1:${server.address().port}`, connections: 1, connectionRate: 1, amount: 3 }
const { latency: raw } = await autocannon({ ...options, ignoreCoordinatedOmission: true })
const { latency: corrected } = await autocannon(options)
server.close()
console.log(`Raw: ${raw.totalCount} samples, median ${raw.p50} ms`)
console.log(`Corrected: ${corrected.totalCount} samples, median ${corrected.p50} ms`)
if (raw.totalCount !== 3 || raw.p50 < 395) throw new Error('The control has changed.')
if (corrected.totalCount < 1000 || corrected.p50 > 350) throw new Error('This has changed.')
JS
node main.mjs
