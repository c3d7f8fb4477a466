#!/usr/bin/env bash
# Given `after` and `before` for one field, Chargebee's client for Node.js sends the second as a child of the first.
#
# Expected: usage_date[after] and usage_date[before], or an error. The filter's type allows both together.
# Actual: the client appends each operator to the name that it built for the previous one.
# Seen with chargebee 3.33.0. This script supplies the response itself, so it doesn't show what the service makes of that name.
# Output: "?usage_date[after]=1700000000&usage_date[after][before]=1702592000".
# Why it matters: a query for one month's usage goes out without a usage_date[before]. `between` avoids this.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund chargebee@3.33.0

cat >main.mjs <<'JS'
import Chargebee from 'chargebee'

let seen
const httpClient = {
  async makeApiRequest(request) {
    seen = decodeURIComponent(new URL(request.url).search)
    return Response.json({ list: [] })
  },
}
await new Chargebee({ site: 'test', apiKey: 'test', httpClient }).usage.list({ usage_date: { after: 1_700_000_000, before: 1_702_592_000 } })
console.log(seen)
if (seen !== '?usage_date[after]=1700000000&usage_date[after][before]=1702592000') throw new Error('This has changed.')
JS
node main.mjs
