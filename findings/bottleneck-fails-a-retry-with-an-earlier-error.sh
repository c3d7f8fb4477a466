#!/usr/bin/env bash
# Bottleneck rejects a job whose retry succeeds, with the late error of an attempt that it had already timed out.
#
# Expected: an attempt that has exceeded its `expiration` has failed once and for all, and the retry decides the result.
# Actual: all attempts share one record, so a late error of the first ends the second, whose result is thrown away.
# Seen with bottleneck 2.19.5. Output: "resolved: saved" if the first attempt's error comes after the retry has ended,
# and "rejected: error of attempt 1" if it comes during the retry.
# Why it matters: a retry that begins by aborting the slow request does its work, but is reported as a failure.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund bottleneck@2.19.5

cat >main.mjs <<'JS'
import { setImmediate as turn } from 'node:timers/promises'
import Bottleneck from 'bottleneck'

async function run(when) {
  const limiter = new Bottleneck()
  let attempts = 0
  let failFirst
  limiter.on('failed', () => (attempts < 2 ? 0 : undefined))
  const job = limiter.schedule({ expiration: 500 }, async () => {
    attempts += 1
    if (attempts === 1) return new Promise((_, reject) => (failFirst = () => reject(new Error('error of attempt 1'))))
    if (when === 'during') failFirst()
    await turn()
    return 'saved'
  })
  const result = await job.then((value) => `resolved: ${value}`, (error) => `rejected: ${error.message}`)
  if (when === 'after') failFirst()
  console.log(`The expired attempt fails ${when} the retry. The job is ${result}`)
  return result
}
const seen = [await run('after'), await run('during')]
if (seen.join() !== 'resolved: saved,rejected: error of attempt 1') throw new Error('This has changed.')
JS
node main.mjs
