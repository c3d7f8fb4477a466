#!/usr/bin/env bash
# An OpenTelemetry gauge for Node.js keeps reporting series that no longer exist.
#
# Expected: an observable gauge reports only what its callback observes in the current collection, as the OpenTelemetry
# specification requires.
# Actual: every series that the callback ever observed stays in the output, with its last value, until the process
# exits.
# Seen with @opentelemetry/sdk-metrics 2.12.1 and @opentelemetry/exporter-prometheus 0.223.2.
# Why it matters: a removed server still appears to exist. Its alerts never resolve, sums across servers are too high,
# and the output grows with every new name.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund \
  @opentelemetry/api@1.9.1 @opentelemetry/sdk-metrics@2.12.1 @opentelemetry/exporter-prometheus@0.223.2

cat >gauge.mjs <<'JS'
import { PrometheusExporter, PrometheusSerializer } from '@opentelemetry/exporter-prometheus'
import { MeterProvider } from '@opentelemetry/sdk-metrics'

const exporter = new PrometheusExporter({ preventServerStart: true })
const meter = new MeterProvider({ readers: [exporter] }).getMeter('servers')
let queues = { anna: 3, bert: 900 }
meter.createObservableGauge('queue').addCallback((result) => {
  for (const [server, length] of Object.entries(queues)) result.observe(length, { server })
})

const scrape = async () => {
  const { resourceMetrics } = await exporter.collect()
  const lines = new PrometheusSerializer().serialize(resourceMetrics).split('\n')
  return lines.filter((line) => line.startsWith('queue{'))
}
console.log(`With two servers:\n${(await scrape()).join('\n')}`)
queues = { anna: 4 }
await scrape()
const later = await scrape()
console.log(`After bert was removed:\n${later.join('\n')}`)
if (!later.some((line) => line.includes('bert'))) throw new Error('This has changed: bert is gone.')
JS
node gauge.mjs
