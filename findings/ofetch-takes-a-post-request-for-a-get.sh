#!/usr/bin/env bash
# ofetch repeats a POST without a body if it is given as a Request.
#
# Expected: as its README promises, a POST is only retried if the caller sets `retry`.
# Actual: the decision looks for the method in the options alone, and assumes GET if it is not there.
# Seen with ofetch 1.5.1. Output: "options: POST; Request: POST POST".
# Why it matters: a 504 from a proxy can follow a write that succeeded, so an increment counts twice.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . ofetch@1.5.1

cat >main.mjs <<'JS'
import { createServer } from 'node:http';
import { ofetch } from 'ofetch';

const methods = [];
const server = createServer((request, response) => {
  methods.push(request.method);
  response.writeHead(504).end();
});
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
const url = `http://127.0.0.1:${server.address().port}/`;

const seen = [];
await ofetch(url, { method: 'POST' }).catch(() => {});
seen.push(`options: ${methods.splice(0).join(' ')}`);
await ofetch(new Request(url, { method: 'POST' })).catch(() => {});
seen.push(`Request: ${methods.splice(0).join(' ')}`);
server.close();
console.log(seen.join('; '));
if (seen.join('; ') !== 'options: POST; Request: POST POST') throw new Error('This has changed.');
JS
node main.mjs
