#!/usr/bin/env bash
# With express-idempotency, a request that ended with res.end() or res.redirect() stays "in progress".
#
# Expected: a retry gets the recorded 204, as it does after res.sendStatus(204). A response that isn't recorded, such as
# a redirect, frees the key.
# Actual: only res.send marks a request as finished. After the other two, a retry gets 409 and "A previous request is
# still in progress for this key."
# Seen with express-idempotency 1.0.6 and Express 5.3.0.
# Why it matters: the first attempt looks fine. Only a client that lost the response is affected, and it can never learn
# that its request succeeded.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund express@5.3.0 express-idempotency@1.0.6

cat >retry.mjs <<'JS'
import { once } from 'node:events'
import express from 'express'
import { getSharedIdempotencyService, idempotency } from 'express-idempotency'

const endings = {
  sendStatus: (res) => res.sendStatus(204),
  end: (res) => res.status(204).end(),
  redirect: (res) => res.redirect(303, '/receipt'),
}
const app = express()
app.post('/:ending', idempotency(), (req, res) => {
  if (!getSharedIdempotencyService().isHit(req)) endings[req.params.ending](res)
})
app.use((error, _req, res, _next) => res.send(error.message))
const server = app.listen(0, '127.0.0.1')
await once(server, 'listening')

const seen = []
for (const ending of Object.keys(endings)) {
  for (const attempt of [1, 2, 3]) {
    const response = await fetch(`http://127.0.0.1:${server.address().port}/${ending}`, {
      method: 'POST',
      headers: { 'Idempotency-Key': ending },
      redirect: 'manual',
    })
    console.log(`res.${ending}, attempt ${attempt}: ${response.status} ${await response.text()}`)
    seen.push(response.status)
  }
}
server.close()
if (seen.join() !== '204,204,204,204,409,409,303,409,409') throw new Error('This has changed.')
JS
node retry.mjs
