#!/usr/bin/env bash
# TanStack Pacer's Batcher holds an item for 50 seconds with a `wait` of one second.
#
# Expected: the option's doc comment describes a maximum, so a batch goes out within a second of its first item.
# Actual: every item restarts the timer. Under steady traffic, nothing goes out until the batch is full.
# Seen with @tanstack/pacer 0.23.1, on a simulated clock. Output: the first batch leaves after 1000 ms with an item
# every 2000 ms, but after 49500 ms with one every 500 ms.
# Why it matters: a meter that batches usage reports it much later than planned, and loses more in a restart.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @tanstack/pacer@0.23.1 @sinonjs/fake-timers@14.0.0

cat >main.mjs <<'JS'
import FakeTimers from '@sinonjs/fake-timers'
import { Batcher } from '@tanstack/pacer'

const seen = []
for (const gap of [2000, 500]) {
  const clock = FakeTimers.install({ toFake: ['setTimeout', 'clearTimeout', 'Date'] })
  const sentAt = []
  const batcher = new Batcher(() => sentAt.push(clock.now), { wait: 1000, maxSize: 100 })
  for (let item = 0; item < 100; item += 1) {
    batcher.addItem(item)
    clock.tick(gap)
  }
  clock.uninstall()
  seen.push(sentAt[0])
  console.log(`With an item every ${gap} ms, the first batch leaves after ${sentAt[0]} ms`)
}
if (seen.join() !== '1000,49500') throw new Error('This has changed.')
JS
node main.mjs
