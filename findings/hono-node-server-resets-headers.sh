#!/usr/bin/env bash
# With @hono/node-server 1.19, looking at a response's `body` undoes every change to its headers.
#
# Expected: in the Fetch standard, getting `body` changes nothing.
# Actual: the server puts its own class in place of the global Response. Getting `body` builds a real one from the constructor's arguments.
# Seen with @hono/node-server 1.19.20 ("old") and 2.2.0 ("new"). Output:
#   old: X-Frame-Options is null
#   new: X-Frame-Options is DENY
# Why it matters: a middleware that checks for a body silently drops the cookies and security headers that others have set.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . hono@4.13.28 old@npm:@hono/node-server@1.19.20 new@npm:@hono/node-server@2.2.0

cat >check.mjs <<'JS'
const [name, expected] = process.argv.slice(2)
const { getRequestListener } = await import(name)
getRequestListener(() => new Response())
const response = new Response('hello', { headers: { 'Content-Type': 'text/plain' } })
response.headers.set('X-Frame-Options', 'DENY')
if (response.body === null) throw new Error('It has no body.')
const after = String(response.headers.get('X-Frame-Options'))
console.log(`${name}: X-Frame-Options is ${after}`)
if (after !== expected) throw new Error('This has changed.')
JS
node check.mjs old null
node check.mjs new DENY
