#!/usr/bin/env bash
# With TanStack Pacer's asyncRateLimit, calls that finish together all return the result of the last one.
#
# Expected: each call within the limit resolves to what the wrapped function returned for it.
# Actual: the limiter stores each result in one shared field, and reads it back after an await.
# Seen with @tanstack/pacer 0.23.1. Output: doubling 1, 2 and 3 gives 2,4,6 in turn, but 6,6,6 together.
# Why it matters: calls that wait for the same batch, or are served from a cache, silently get wrong answers.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @tanstack/pacer@0.23.1

cat >main.mjs <<'JS'
import { asyncRateLimit } from '@tanstack/pacer'

const double = asyncRateLimit(async (n) => 2 * n, { limit: 100, window: 1000 })
const inTurn = [await double(1), await double(2), await double(3)]
const together = await Promise.all([double(1), double(2), double(3)])
console.log(`In turn: ${inTurn}. Together: ${together}.`)
if (`${inTurn} ${together}` !== '2,4,6 6,6,6') throw new Error('This has changed.')
JS
node main.mjs
