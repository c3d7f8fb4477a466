#!/usr/bin/env bash
# Autumn's SDK ignores the `httpClient` that it is given, unless `failOpen` is false.
#
# Expected: every request goes through the given client. The two options have nothing to do with each other.
# Actual: the hook for `failOpen`, which is on by default, replaces the client with one that calls the global fetch.
# Seen with autumn-js 1.5.18. Output: by default, the global fetch gets the request. With `failOpen: false`, the given client does.
# Why it matters: a test that passes a stub as its client sends real requests, and so records real usage.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund autumn-js@1.5.18

cat >main.mjs <<'JS'
import { Autumn, HTTPClient } from 'autumn-js'

const seen = []
const stub = (name) => async () => {
  seen.push(name)
  return Response.json({}, { status: 400 })
}
globalThis.fetch = stub('the global fetch')

for (const options of [{}, { failOpen: false }]) {
  const httpClient = new HTTPClient({ fetcher: stub('the given client') })
  const autumn = new Autumn({ secretKey: 'test', serverURL: 'http://127.0.0.1', httpClient, ...options })
  await autumn.track({ customerId: 'acme', featureId: 'calls', value: 1 }).catch((error) => {
    if (error.statusCode !== 400) throw error
  })
  console.log(`With ${JSON.stringify(options)}, the request goes to ${seen.at(-1)}`)
}
if (seen.join() !== 'the global fetch,the given client') throw new Error('This has changed.')
JS
node main.mjs
