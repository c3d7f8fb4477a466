#!/usr/bin/env bash
# The npm package parse-prometheus-text-format keeps only the last series of a histogram with labels.
#
# Expected: one entry for each route, with its labels, buckets, count and sum.
# Actual: each series overwrites the buckets of the one before. The labels, count and sum are gone, without an error.
# Seen with parse-prometheus-text-format 1.1.1 and prom-client 15.1.3. Output, for 99 fast reads and one slow write:
# [{"buckets":{"1":"0","+Inf":"1"}}]
# Why it matters: the result looks like a total, and says that every request was slow.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund parse-prometheus-text-format@1.1.1 prom-client@15.1.3

cat >main.mjs <<'JS'
import parse from 'parse-prometheus-text-format'
import { Histogram, register } from 'prom-client'

const latency = new Histogram({ name: 'latency_seconds', help: 'Latency.', labelNames: ['route'], buckets: [1] })
for (let read = 0; read < 99; read += 1) latency.observe({ route: 'read' }, 0.5)
latency.observe({ route: 'write' }, 5)
const text = await register.metrics()
const seen = JSON.stringify(parse(text)[0].metrics)
console.log(`${text}\nParsed: ${seen}`)
if (seen !== '[{"buckets":{"1":"0","+Inf":"1"}}]') throw new Error('This has changed.')
JS
node main.mjs
