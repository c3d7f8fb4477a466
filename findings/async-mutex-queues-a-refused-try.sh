#!/usr/bin/env bash
# After async-mutex has refused one large `tryAcquire`, it refuses 1 permit although 9 of 10 are free.
#
# Expected: a try that has failed leaves the semaphore as it was.
# Actual: only its promise is rejected. The request stays first in the queue, and later ones of the same priority are stuck
# behind it until its whole weight is free.
# Seen with async-mutex 0.5.0. Output: with 9 free, tries for 1, 10 and 1 are granted, refused and refused.
# Why it matters: turning away one heavy request also turns away the light ones, for as long as a slow job runs.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund async-mutex@0.5.0

cat >main.mjs <<'JS'
import { E_ALREADY_LOCKED, Semaphore, tryAcquire } from 'async-mutex'

const semaphore = new Semaphore(10)
const seen = []
async function attempt(weight) {
  const free = semaphore.getValue()
  const result = await tryAcquire(semaphore)
    .runExclusive(() => 'granted', weight)
    .catch((error) => (error === E_ALREADY_LOCKED ? 'refused' : Promise.reject(error)))
  console.log(`With ${free} free, a try for ${weight} is ${result}`)
  seen.push(`${free} ${result}`)
}
const [, release] = await semaphore.acquire(1)
for (const weight of [1, 10, 1]) await attempt(weight)
release()
await new Promise(setImmediate)
await attempt(1)
if (seen.join() !== '9 granted,9 refused,9 refused,10 granted') throw new Error('This has changed.')
JS
node main.mjs
