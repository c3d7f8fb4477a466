#!/usr/bin/env bash
# In currency.js, $5 plus $1 is $10,005 if the first was made from cents and the second has six decimals.
#
# Expected: $6, as in the other order, or when the $5 was made from dollars. Both operands are currency objects.
# Actual: an object made with fromCents takes the other's internal integer for cents, whatever its precision.
# Seen with currency.js 2.0.4. Output: 6, 6, 10005
# Why it matters: payment providers give fees in cents, while metered usage is often priced in millionths.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund currency.js@2.0.4

cat >main.mjs <<'JS'
import currency from 'currency.js'

const fee = currency(500, { fromCents: true })
const usage = currency(1, { precision: 6 })
const seen = [currency(5).add(usage), usage.add(fee), fee.add(usage)].map(({ value }) => value).join(', ')
console.log(`Three ways to add ${fee.format()} and ${usage.format()}: ${seen}`)
if (seen !== '6, 6, 10005') throw new Error('This has changed.')
JS
node main.mjs
