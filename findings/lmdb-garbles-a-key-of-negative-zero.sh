#!/usr/bin/env bash
# In lmdb-js, a key of -0 is stored without an error, and listed as an array with a control character.
#
# Expected: -0 is the key 0, as in a Map, or at least a number that sorts between -1 and 1.
# Actual: get(0) misses it, and so does the range from -1 to 2. A full scan lists it after all numbers, as ["\u0018",null].
# Seen with lmdb 3.5.9 and ordered-binary 1.6.3, its default key encoding.
# Why it matters: ordinary arithmetic produces -0, as in Math.round(-0.2), or in negating a count of 0 to sort in
# descending order. It equals 0 and turns into the string "0", so nothing hints at why the record is missing.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund lmdb@3.5.9 ordered-binary@1.6.3

cat >keys.mjs <<'JS'
import { open } from 'lmdb'

const database = open('data')
for (const drift of [-1.2, -0.2, 0.8]) database.putSync(Math.round(drift), drift)
const zero = database.get(0)
const range = JSON.stringify([...database.getKeys({ start: -1, end: 2 })])
const all = JSON.stringify([...database.getKeys()])
await database.close()
console.log(`get(0): ${zero}\nKeys from -1 to 2: ${range}\nAll keys: ${all}`)
if (zero !== undefined || range !== '[-1,1]' || all !== '[-1,1,["\\u0018",null]]') throw new Error('This has changed.')
JS
node keys.mjs
