#!/usr/bin/env bash
# With `updateAgeOnGet`, a miss in @isaacs/ttlcache leads to a call of `dispose` for a key that was never set.
#
# Expected: a miss changes nothing, and `dispose` gets only what was stored.
# Actual: the missing key gets a deadline. `keys()` lists it while `size` is 0, and it later expires with the value `undefined`.
# Seen with @isaacs/ttlcache 2.1.5. Output: "size 0, keys [seat], disposed [seat=undefined]", and two empty lists without the option.
# Why it matters: where `dispose` returns an expired hold to the stock, looking up an unknown hold adds to the stock.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @isaacs/ttlcache@2.1.5

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import { TTLCache } from '@isaacs/ttlcache'

async function miss(updateAgeOnGet) {
  const disposed = []
  const cache = new TTLCache({ ttl: 20, updateAgeOnGet, dispose: (value, key) => disposed.push(`${key}=${value}`) })
  cache.get('seat')
  const contents = `size ${cache.size}, keys [${[...cache.keys()]}]`
  await sleep(300)
  const seen = `${contents}, disposed [${disposed}]`
  console.log(`updateAgeOnGet ${updateAgeOnGet}: ${seen}`)
  return seen
}
if ((await miss(false)) !== 'size 0, keys [], disposed []') throw new Error('This has changed.')
if ((await miss(true)) !== 'size 0, keys [seat], disposed [seat=undefined]') throw new Error('This has changed.')
JS
node main.mjs
