#!/usr/bin/env bash
# The npm package cloudevents gives a received event without a time the receiver's current time.
#
# Expected: `time` is optional in CloudEvents 1.0, and says when the occurrence happened. A receiver leaves it unset.
# Actual: HTTP.toEvent fills it in, in both the structured and the binary mode, so two deliveries of one message differ.
# Seen with cloudevents 10.0.0. Output for each mode: "2026-01-31T23:59:59.000Z, then 2026-02-01T00:00:01.000Z".
# Why it matters: a consumer that bills by the event's month can't tell that the time was made up, and a redelivery can
# land in the next month.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund cloudevents@10.0.0

cat >receive.mjs <<'JS'
import { mock } from 'node:test'
import { HTTP } from 'cloudevents'

const event = { specversion: '1.0', id: '1', source: '/exports', type: 'usage' }
const prefixed = Object.fromEntries(Object.entries(event).map(([name, value]) => [`ce-${name}`, value]))
const messages = {
  structured: { headers: { 'content-type': 'application/cloudevents+json' }, body: JSON.stringify(event) },
  binary: { headers: { 'content-type': 'application/json', ...prefixed }, body: '{}' },
}
const deliveries = ['2026-01-31T23:59:59.000Z', '2026-02-01T00:00:01.000Z']
mock.timers.enable({ apis: ['Date'] })
for (const [mode, message] of Object.entries(messages)) {
  const times = deliveries.map((now) => {
    mock.timers.setTime(Date.parse(now))
    return HTTP.toEvent(structuredClone(message)).time
  })
  console.log(`${mode}: ${times.join(', then ')}`)
  if (times.join() !== deliveries.join()) throw new Error("This has changed: expected the receiver's times.")
}
JS
node --no-warnings receive.mjs
