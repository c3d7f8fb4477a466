#!/usr/bin/env bash
# Paddle's SDK for Node.js keeps the keys of a transaction's `customData`, but rewrites and merges those of a price inside it.
#
# Expected: custom data is the caller's own JSON, and goes out unchanged in both places.
# Actual: only the outermost one is exempt from the conversion of field names to snake case, which also drops letters
# outside ASCII. Two keys in Japanese both become the empty string, and the last one wins.
# Seen with @paddle/paddle-node-sdk 3.10.0. This script supplies the response itself.
# Output: 'transaction: {"apiCalls":1000,"席数":5,"容量":20}; price: {"api_calls":1000,"":20}'.
# Why it matters: quotas attached to a negotiated price are sent under other names, or not at all.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @paddle/paddle-node-sdk@3.10.0

cat >main.mjs <<'JS'
import { Paddle } from '@paddle/paddle-node-sdk'

let sent
globalThis.fetch = async (_, { body }) => {
  sent = JSON.parse(body)
  return Response.json({ data: { items: [], payments: [] } })
}
const customData = { apiCalls: 1000, 席数: 5, 容量: 20 }
const price = { productId: `pro_${'0'.repeat(26)}`, description: 'Team', unitPrice: { amount: '5000', currencyCode: 'JPY' }, customData }
await new Paddle('test').transactions.create({ items: [{ price, quantity: 1 }], customData })
const seen = `transaction: ${JSON.stringify(sent.custom_data)}; price: ${JSON.stringify(sent.items[0].price.custom_data)}`
console.log(seen)
if (seen !== 'transaction: {"apiCalls":1000,"席数":5,"容量":20}; price: {"api_calls":1000,"":20}') throw new Error('This has changed.')
JS
node main.mjs
