#!/usr/bin/env bash
# With tdigest, and so in a prom-client summary, the 90th percentile is 810 ms when 99% of the samples are 1 ms.
#
# Expected: about 1 ms. A digest's estimate may be off by a small part of the ranks, but not by a tenth of them.
# Actual: equal samples share one centroid of any size, and its whole upper half is interpolated toward the next value.
# Seen with tdigest 0.1.3 and prom-client 15.1.3. Output, for 990 samples of 1 and 10 of 1000: p50, p75 and p90 are
# 11, 510 and 810. They are 1, 1 and 1 if the fast samples differ by millionths.
# Why it matters: latencies in whole milliseconds repeat, so a few timeouts make half of the requests look slow.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund tdigest@0.1.3 prom-client@15.1.3

cat >main.mjs <<'JS'
import { Summary } from 'prom-client'

const seen = []
for (const step of [1e-6, 0]) {
  const summary = new Summary({ name: 'latency_ms', help: 'Latency.', percentiles: [0.5, 0.75, 0.9], registers: [] })
  for (let sample = 0; sample < 1000; sample += 1) summary.observe(sample % 100 === 99 ? 1000 : 1 + sample * step)
  const { values } = await summary.get()
  seen.push(values.slice(0, 3).map(({ value }) => Math.round(value)).join(' '))
}
console.log(`Nearly equal samples: ${seen[0]}. Equal samples: ${seen[1]}.`)
if (seen.join() !== '1 1 1,11 510 810') throw new Error('This has changed.')
JS
node main.mjs
