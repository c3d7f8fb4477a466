#!/usr/bin/env bash
# The npm package structured-headers serializes some numbers in a form that no parser accepts, not even its own.
#
# Expected: 59.9996 is serialized as 60.0, since RFC 9651 keeps three decimal places and requires at least one.
# Actual: it is serialized as "60." with no fractional digit, so a parser must ignore the whole header. This affects
# every non-integer that is within 0.0005 of an integer.
# Seen with structured-headers 2.1.0.
# Why it matters: few measured values fall in that range, so tests pass. In production, about one response in a thousand
# loses the header, along with all the other values in it.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund structured-headers@2.1.0

cat >write.mjs <<'JS'
import { parseDictionary, serializeDictionary } from 'structured-headers'

const read = (header) => {
  try {
    return `left=${parseDictionary(header).get('left')[0]}`
  } catch (error) {
    return `rejected: ${error.message}`
  }
}
const seen = [59.25, 59.9996, 60].map((seconds) => {
  const header = serializeDictionary({ left: [4, new Map()], reset: [seconds, new Map()] })
  console.log(`${seconds} seconds are written as "${header}", and read as "${read(header)}"`)
  return read(header).startsWith('rejected')
})
if (seen.join() !== 'false,true,false') throw new Error('This has changed: the library reads what it writes.')
JS
node write.mjs
