#!/usr/bin/env bash
# Metronome's SDK for TypeScript accepts an `idempotencyKey`, never sends it, and retries the POST anyway.
#
# Expected: the key goes out with every attempt. The SDK's types describe the option as enabling idempotency, and Orb's SDK, which has the same option, sends it.
# Actual: the SDK has no name for the header, so it drops the key. Passing the header in `headers` works. This script supplies the responses itself.
# Seen with @metronome/sdk 3.10.0 and orb-billing 6.11.0. Output: after 504s, Metronome's three attempts have no key, and Orb's three have entry-1.
# Why it matters: after a gateway's timeout, the server can't tell a retried change of a balance from a new one.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @metronome/sdk@3.10.0 orb-billing@6.11.0

cat >main.mjs <<'JS'
import Metronome from '@metronome/sdk'
import Orb from 'orb-billing'

async function keys(label, call) {
  const sent = []
  const fetch = async (_, { headers }) => {
    sent.push([...new Headers(headers).values()].includes('entry-1') ? 'entry-1' : 'none')
    return Response.json({}, { status: 504 })
  }
  await call({ baseURL: 'http://127.0.0.1', fetch }).catch((error) => {
    if (error.status !== 504) throw error
  })
  console.log(`${label}: ${sent.join(' ')}`)
  return sent.join(' ')
}
const entry = { customer_id: 'acme', id: 'credit', segment_id: 'january', amount: -5, reason: 'usage' }
const metronome = (options) => (client) => new Metronome({ ...client, bearerToken: 'test' }).v1.contracts.addManualBalanceEntry(entry, options)
const orb = (options) => (client) =>
  new Orb({ ...client, apiKey: 'test' }).customers.credits.ledger.createEntry('acme', { entry_type: 'decrement', amount: 5 }, options)

const seen = [
  await keys('Metronome with idempotencyKey', metronome({ idempotencyKey: 'entry-1' })),
  await keys('Metronome with headers', metronome({ headers: { 'Idempotency-Key': 'entry-1' } })),
  await keys('Orb with idempotencyKey', orb({ idempotencyKey: 'entry-1' })),
]
if (seen.join() !== 'none none none,entry-1 entry-1 entry-1,entry-1 entry-1 entry-1') throw new Error('This has changed.')
JS
node main.mjs
