#!/usr/bin/env bash
# In hdr-histogram-js, each merge raises the maximum, even if the other histogram is empty.
#
# Expected: adding an empty histogram changes nothing.
# Actual: with a lowestDiscernibleValue of 1000, each add pads the maximum by another 511.
# Seen with hdr-histogram-js 3.0.1. Output: one sample of 50000 has a maximum of 50511, and 1890111 after 3600 merges.
# Why it matters: an hourly roll-up of per-second histograms reports 1.9 seconds where the worst was 50 milliseconds.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund hdr-histogram-js@3.0.1

cat >main.mjs <<'JS'
import { build } from 'hdr-histogram-js'

const microseconds = { lowestDiscernibleValue: 1000, highestTrackableValue: 60e6 }
const hour = build(microseconds)
const empty = build(microseconds)
hour.recordValue(50000)
const before = hour.summary.max
for (let second = 0; second < 3600; second += 1) hour.add(empty)
console.log(`Samples: ${hour.totalCount}. Maximum before: ${before}. After: ${hour.summary.max}.`)
if (`${hour.totalCount} ${before} ${hour.summary.max}` !== '1 50511 1890111') throw new Error('This has changed.')
JS
node main.mjs
