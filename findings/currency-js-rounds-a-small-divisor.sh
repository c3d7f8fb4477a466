#!/usr/bin/env bash
# currency.js rounds a divisor to six decimals, although it uses a factor as it is.
#
# Expected: multiplying by 0.0000025 and dividing by it again gives the original, since no result needs rounding.
# Actual: the division uses 0.000003. A divisor of 0.0000004 becomes zero.
# Seen with currency.js 2.0.4. Output: 40000000 becomes 100, and then 33333333.33. 100 / 0.0000004 is Infinity.
# Why it matters: at $2.50 per million tokens, converting a budget into a quota loses a sixth of it.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund currency.js@2.0.4

cat >main.mjs <<'JS'
import currency from 'currency.js'

const budget = currency(40_000_000).multiply(0.0000025)
const seen = [budget, budget.divide(0.0000025), budget.divide(0.0000004)].map(({ value }) => value).join(', ')
console.log(seen)
if (seen !== '100, 33333333.33, Infinity') throw new Error('This has changed.')
JS
node main.mjs
