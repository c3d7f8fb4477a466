#!/usr/bin/env bash
# Prometheus loses counts from OpenTelemetry if a label is a number in one place and a string in another.
#
# Expected: { status: 200 } and { status: '200' } are the same series, since Prometheus labels are always strings.
# Actual: OpenTelemetry keeps two counts, and exports two lines with identical labels. Prometheus keeps the first, drops
# the second, and reports the target as healthy.
# Seen with @opentelemetry/sdk-metrics 2.12.1, @opentelemetry/exporter-prometheus 0.223.2 and Prometheus 2.34.0.
# Why it matters: different parts of a program easily use different types for a status. Which count is lost depends on
# which was recorded first, so a restart can change the graphs without any error.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge prometheus=2.34.0 >install.log 2>&1 || { cat install.log; exit 1; }
npm install --silent --no-audit --no-fund \
  @opentelemetry/api@1.9.1 @opentelemetry/sdk-metrics@2.12.1 @opentelemetry/exporter-prometheus@0.223.2

cat >count.mjs <<'JS'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus'
import { MeterProvider } from '@opentelemetry/sdk-metrics'

const exporter = new PrometheusExporter({ preventServerStart: true })
const hits = new MeterProvider({ readers: [exporter] }).getMeter('web').createCounter('hits')
hits.add(5, { status: 200 })
hits.add(70, { status: '200' })

const listen = async (server) => {
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return `127.0.0.1:${server.address().port}`
}
const metrics = createServer((request, response) => exporter.getMetricsRequestHandler(request, response))
const target = await listen(metrics)
const text = await (await fetch(`http://${target}/metrics`)).text()
console.log(text.split('\n').filter((line) => line.startsWith('hits_total')).join('\n'))

const free = createServer()
const address = await listen(free)
free.close()
writeFileSync('prometheus.yml', `scrape_configs:
  - { job_name: web, scrape_interval: 1s, static_configs: [{ targets: ['${target}'] }] }`)
const options = ['--config.file=prometheus.yml', `--web.listen-address=${address}`]
const prometheus = spawn('env/bin/prometheus', options, { stdio: 'ignore' })

const query = async (expression) => {
  const response = await fetch(`http://${address}/api/v1/query?query=${expression}`)
  return (await response.json()).data?.result[0]?.value[1]
}
let sum
for (let tries = 0; tries < 60 && sum === undefined; tries += 1) {
  await sleep(500)
  sum = await query('sum(hits_total)').catch(() => undefined)
}
console.log(`75 hits were counted. Prometheus reports ${sum}, with up = ${await query('up')}.`)
prometheus.kill()
await once(prometheus, 'exit')
metrics.close()
metrics.closeAllConnections()
if (sum !== '5') throw new Error('This has changed: expected a sum of 5.')
JS
NO_PROXY='*' node count.mjs
