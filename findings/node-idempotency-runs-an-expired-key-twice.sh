#!/usr/bin/env bash
# With the memory adapter of node-idempotency, a key that has expired admits two requests at the same time.
#
# Expected: an expired key is like a new one. The first request runs, and a duplicate is rejected while it is in progress.
# Actual: the adapter's setIfNotExists still sees the expired record, and its get then deletes it. So the first request
# runs without holding the key, and its duplicate runs too. Only the third is rejected.
# Seen with @node-idempotency/core 1.0.11 and @node-idempotency/storage-adapter-memory 1.0.2.
# Why it matters: a key that recurs, such as that of a nightly job, protects its first run but not the later ones.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @node-idempotency/core@1.0.11 @node-idempotency/storage-adapter-memory@1.0.2

cat >twice.mjs <<'JS'
import { setTimeout } from 'node:timers/promises'
import { Idempotency } from '@node-idempotency/core'
import { MemoryStorageAdapter } from '@node-idempotency/storage-adapter-memory'

const idempotency = new Idempotency(new MemoryStorageAdapter(), { cacheTTLMS: 1000 })
const request = { method: 'POST', path: '/charges', headers: { 'Idempotency-Key': 'nightly' }, body: { cents: 500 } }
const threeAttempts = async (label) => {
  const outcomes = []
  while (outcomes.length < 3) {
    outcomes.push(await idempotency.onRequest(request).then((saved) => (saved ? 'replayed' : 'runs'), (error) => error.code))
  }
  await idempotency.onResponse(request, { body: 'charged' })
  console.log(`${label}: ${outcomes.join(', ')}`)
  return outcomes.filter((outcome) => outcome === 'runs').length
}
const fresh = await threeAttempts('A new key')
await setTimeout(1200)
const expired = await threeAttempts('An expired key')
if (fresh !== 1 || expired !== 2) throw new Error('This has changed.')
JS
node twice.mjs
