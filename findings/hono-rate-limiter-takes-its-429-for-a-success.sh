#!/usr/bin/env bash
# With skipFailedRequests, hono-rate-limiter charges for the requests that it has rejected with 429.
#
# Expected: as its types say, a response with a 4xx or 5xx status isn't counted. If nothing succeeds, the quota stays whole.
# Actual: for a request over the limit, it asks requestWasSuccessful before it creates the 429, and so sees Hono's placeholder
# response, whose status is 200. The request stays counted, and the refunds of other requests can't make up for it.
# Seen with hono-rate-limiter 0.5.4 and Hono 4.13.28. Output: with a limit of 3, six overlapping requests get
# 503,503,503,429,429,429, the callback sees 200,200,200,503,503,503, and the next request gets 429.
# Why it matters: customers who retry during a slow outage lose their whole quota without one successful request.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund hono-rate-limiter@0.5.4 hono@4.13.28

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import { Hono } from 'hono'
import { rateLimiter } from 'hono-rate-limiter'

const judged = []
const limiter = rateLimiter({
  limit: 3,
  windowMs: 3_600_000,
  keyGenerator: () => 'customer',
  skipFailedRequests: true,
  // The default rule, which here also records what it was shown.
  requestWasSuccessful({ res }) {
    judged.push(res.status)
    return res.status < 400
  },
})
let isDown = true
const app = new Hono().use(limiter).get('/', async (context) => {
  await sleep(200)
  return context.text('', isDown ? 503 : 200)
})

const send = async () => (await app.request('/')).status
const pending = []
while (pending.push(send()) < 6) await new Promise(setImmediate)
const during = `${await Promise.all(pending)}`
const shown = `${judged}`
isDown = false
const after = await send()
console.log(`Responses during the outage:   ${during}`)
console.log(`What requestWasSuccessful saw: ${shown}`)
console.log(`The first request after it:    ${after}`)
if (`${during} ${shown} ${after}` !== '503,503,503,429,429,429 200,200,200,503,503,503 429')
  throw new Error('This has changed: expected the rejections to be judged as 200, and to stay counted.')
JS
node main.mjs
