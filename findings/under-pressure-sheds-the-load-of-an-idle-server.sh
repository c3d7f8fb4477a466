#!/usr/bin/env bash
# With a short `sampleInterval`, @fastify/under-pressure answers 503 on an idle server.
#
# Expected: sampling more often only detects overload sooner. The README gives no minimum, and names 5 ms as an earlier default.
# Actual: the plugin raises the interval to 10 ms, which is still too short for its histogram to get a sample between resets.
# It takes the empty histogram for an infinite delay, which exceeds any threshold.
# Seen with @fastify/under-pressure 9.2.0 and Node.js 20.20.2. Output: 0 of 40 requests rejected at 1000 ms, all or nearly all at 10 ms.
# Why it matters: tuning a load shedder to react faster takes the service down.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund fastify@5.12.10 @fastify/under-pressure@9.2.0

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import underPressure from '@fastify/under-pressure'
import Fastify from 'fastify'

async function rejections(sampleInterval) {
  const app = Fastify()
  await app.register(underPressure, { sampleInterval, maxEventLoopDelay: 60_000 })
  app.get('/', async () => 'served')
  let rejected = 0
  for (let request = 0; request < 40; request += 1) {
    await sleep(50)
    if ((await app.inject('/')).statusCode === 503) rejected += 1
  }
  console.log(`Sampling every ${sampleInterval} ms: ${rejected} of 40 rejected, delay ${app.memoryUsage().eventLoopDelay}`)
  await app.close()
  return rejected
}
if ((await rejections(1000)) !== 0 || (await rejections(10)) < 30) throw new Error('This has changed.')
JS
node main.mjs
