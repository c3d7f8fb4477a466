#!/usr/bin/env bash
# The SDKs of OpenAI and Anthropic retry a 429 twice within seconds if its Retry-After is very long.
#
# Expected: a client that won't wait as long as the server asks gives up, since an earlier retry can only fail.
# Actual: both discard the header and use their default backoff. OpenAI's does so from 61 s on. Only the nonstandard header
# `x-should-retry: false` stops them.
# Seen with openai 7.79.0 and @anthropic-ai/sdk 1.25.0. Output: 3 requests each, or 1 with that header.
# Why it matters: every call of a customer whose quota is spent reaches the gateway three times.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @anthropic-ai/sdk@1.25.0 openai@7.79.0

cat >call.mjs <<'JS'
import Anthropic from '@anthropic-ai/sdk'
import OpenAI from 'openai'

async function requestsOf(Client, headers) {
  let requests = 0
  const fetch = async () => {
    requests += 1
    return new Response('{}', { status: 429, headers })
  }
  await new Client({ apiKey: 'none', fetch }).get('/models', { signal: AbortSignal.timeout(20_000) }).catch(() => {})
  return requests
}

for (const [name, Client, seconds] of [['OpenAI', OpenAI, 61], ['Anthropic', Anthropic, 30 * 86_400]]) {
  const headers = { 'retry-after': `${seconds}` }
  const seen = [await requestsOf(Client, headers), await requestsOf(Client, { ...headers, 'x-should-retry': 'false' })]
  console.log(`${name} with Retry-After ${seconds}: ${seen[0]} requests, or ${seen[1]} with x-should-retry`)
  if (seen.join() !== '3,1') throw new Error('This has changed: expected 3 requests, or 1.')
}
JS
node call.mjs
