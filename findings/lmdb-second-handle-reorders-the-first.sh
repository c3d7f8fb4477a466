#!/usr/bin/env bash
# In lmdb-js, opening a named database again with the default key encoding makes the first handle miss keys that exist.
#
# Expected: opening a second handle, and never using it, doesn't affect the first.
# Actual: both share one LMDB comparator, which the second handle replaces with that of its own encoding.
# Seen with lmdb 3.5.6. Output:
#   before: 1000
#   after: 903
# Why it matters: a helper that opens a table only to count its rows makes reads elsewhere miss, without an error.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . lmdb@3.5.6

cat >main.mjs <<'JS'
import { open } from 'lmdb'

const root = open('data.mdb')
const table = root.openDB('table', { keyEncoding: 'binary' })
const keys = Array.from({ length: 1000 }, (_, at) => Buffer.from(`key${at}`))
root.transactionSync(() => keys.forEach((key) => table.putSync(key, 1)))
const found = () => keys.filter((key) => table.get(key) === 1).length

console.log(`before: ${found()}`)
root.openDB('table')
console.log(`after: ${found()}`)
await root.close()
JS
node main.mjs | tee output
[[ $(<output) == $'before: 1000\nafter: 903' ]]
