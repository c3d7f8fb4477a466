#!/usr/bin/env bash
# Google's PreciseDate keeps only milliseconds if a timestamp ends in +00:00 instead of Z.
#
# Expected: both spellings give the same instant, since the constructor is documented to take RFC 3339.
# Actual: a string with a numeric offset is passed to the ordinary Date, which silently drops the other digits.
# Seen with @google-cloud/precise-date 5.2.0. Output: .123456000Z for the first spelling, and .123000000Z for the second.
# Why it matters: usage events from a producer that writes offsets lose their order within a millisecond.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @google-cloud/precise-date@5.2.0

cat >main.mjs <<'JS'
import { PreciseDate } from '@google-cloud/precise-date'

const seen = ['Z', '+00:00'].map((zone) => {
  const text = `2026-03-01T12:00:00.123456${zone}`
  const read = new PreciseDate(text).toISOString()
  console.log(`${text} is read as ${read}`)
  return read.split('.')[1]
})
if (seen.join() !== '123456000Z,123000000Z') throw new Error('This has changed.')
JS
node main.mjs
