#!/usr/bin/env bash
# Merging two of Datadog's sketches for JavaScript loses the negative values of the second, but still counts them.
#
# Expected: the same quantiles in either order. The package supports both negative values and merging.
# Actual: unless the receiver is empty, the bins for negative values are left out.
# Seen with @datadog/sketches-js 2.1.1. Output: the median of -30, -20, -10, 10 and 20 is -10 in one order, and 20 in the other.
# Why it matters: percentiles of balances or clock offsets are right on each node, and wrong for the cluster.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @datadog/sketches-js@2.1.1

cat >main.mjs <<'JS'
import sketches from '@datadog/sketches-js'

function sketchOf(values) {
  const sketch = new sketches.DDSketch()
  for (const value of values) sketch.accept(value)
  return sketch
}
const debts = [-30, -20, -10]
const credits = [10, 20]
const seen = []
for (const [first, second] of [[debts, credits], [credits, debts]]) {
  const sketch = sketchOf(first)
  sketch.merge(sketchOf(second))
  seen.push(`count ${sketch.count}, median ${Math.round(sketch.getValueAtQuantile(0.5))}`)
  console.log(`${second} merged into ${first}: ${seen.at(-1)}`)
}
if (seen.join('; ') !== 'count 5, median -10; count 5, median 20') throw new Error('This has changed.')
JS
node main.mjs
