#!/usr/bin/env bash
# After one task exceeds `maxExecutionTime`, async-lock runs the rest of its queue two at a time.
#
# Expected: the late task loses the lock and may overlap with others. Those, which are all within their time, still take turns.
# Actual: the lock is passed on at the timeout and again when the late task ends. Both successors pass it on in turn.
# Seen with async-lock 1.5.0. Output: the six later tasks find 1,1,1,1,1,1 of themselves running, but 1,2,2,2,2,2 after an overrun.
# Why it matters: one slow call leads to lost updates among calls that report success, for as long as there is a backlog.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund async-lock@1.5.0

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import AsyncLock from 'async-lock'

async function holders(overrun) {
  const lock = new AsyncLock()
  let finish
  const work = new Promise((resolve) => (finish = resolve))
  if (!overrun) finish()
  // With an overrun, the first task ends right after its timeout is reported.
  lock.acquire('stock', () => work, { maxExecutionTime: 50 }).catch(() => finish())
  const seen = []
  let running = 0
  async function task() {
    seen.push((running += 1))
    await sleep(20)
    running -= 1
  }
  await Promise.all(Array.from({ length: 6 }, () => lock.acquire('stock', task)))
  console.log(`${overrun ? 'After' : 'Without'} an overrun: ${seen}`)
  return seen.join()
}
if ((await holders(false)) !== '1,1,1,1,1,1' || (await holders(true)) !== '1,2,2,2,2,2') throw new Error('This has changed.')
JS
node main.mjs
