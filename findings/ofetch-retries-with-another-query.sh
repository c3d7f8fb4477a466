#!/usr/bin/env bash
# When ofetch retries, the query of the client replaces the query of the call.
#
# Expected: a retry asks for the same URL as the first attempt.
# Actual: the first attempt moves the query into the URL and forgets it. The retry merges the options of ofetch.create()
# again, and writes them over the URL. The call then succeeds with the answer to a different question.
# Seen with ofetch 1.5.1. Output: "/?page=7; /?page=1; returned page 1".
# Why it matters: a GET is retried without being asked to, so after one 503 an export has one page twice and lacks another.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . ofetch@1.5.1

cat >main.mjs <<'JS'
import { createServer } from 'node:http';
import { ofetch } from 'ofetch';

const seen = [];
const server = createServer((request, response) => {
  seen.push(request.url);
  response.writeHead(seen.length === 1 ? 503 : 200).end(new URL(request.url, url).searchParams.get('page'));
});
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
const url = `http://127.0.0.1:${server.address().port}/`;

const client = ofetch.create({ query: { page: 1 } });
seen.push(`returned page ${await client(url, { query: { page: 7 } })}`);
server.close();
console.log(seen.join('; '));
if (seen.join('; ') !== '/?page=7; /?page=1; returned page 1') throw new Error('This has changed.');
JS
node main.mjs
