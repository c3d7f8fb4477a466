#!/usr/bin/env bash
# protobufjs 7 encodes the key false of a map as true.
#
# Expected: a map<bool, …> survives encoding and decoding, since `verify` accepts it and the language allows bool keys.
# Actual: an object's keys are strings, and the encoder takes "false" for true, so one entry overwrites the other. Version 8 is correct.
# Seen with protobufjs 7.6.6 and 8.8.1. Output: {"true":90,"false":10} comes back as {"true":10} in 7, and unchanged in 8.
# Why it matters: a tally by outcome reports its failures as successes, without an error at either end.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund seven@npm:protobufjs@7.6.6 eight@npm:protobufjs@8.8.1

cat >main.cjs <<'JS'
const seen = ['seven', 'eight'].map((version) => {
  const Tally = require(version).parse('syntax = "proto3"; message Tally { map<bool, uint32> admitted = 1; }').root.lookupType('Tally')
  const tally = { admitted: { true: 90, false: 10 } }
  if (Tally.verify(tally) !== null) throw new Error('This has changed: the message is invalid.')
  const result = JSON.stringify(Tally.decode(Tally.encode(Tally.fromObject(tally)).finish()).admitted)
  console.log(`Version ${version}: ${result}`)
  return result
})
if (seen.join(' ') !== '{"true":10} {"true":90,"false":10}') throw new Error('This has changed.')
JS
node main.cjs
