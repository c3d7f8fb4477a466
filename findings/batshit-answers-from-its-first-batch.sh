#!/usr/bin/env bash
# With `indexed: true`, the batching loader @yornaath/batshit answers all later calls from its first batch.
#
# Expected: the option only speeds up the lookup of results, which is how the README presents it.
# Actual: the index is built once. Later batches are fetched, but old keys get old values and new keys get undefined.
# Seen with @yornaath/batshit 0.14.0. Output: the balances 90 80 70 without the index, and 90 90 undefined with it.
# Why it matters: a test with one batch passes, and in production a balance never changes.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @yornaath/batshit@0.14.0

cat >main.mjs <<'JS'
import { create, keyResolver } from '@yornaath/batshit'

const seen = []
for (const indexed of [false, true]) {
  let balance = 100
  const loader = create({
    fetcher: async (ids) => ids.map((id) => ({ id, balance: (balance -= 10) })),
    resolver: keyResolver('id', { indexed }),
  })
  const answers = []
  for (const id of ['a', 'a', 'b']) answers.push(String((await loader.fetch(id))?.balance))
  if (balance !== 70) throw new Error('A batch was not fetched.')
  seen.push(answers.join(' '))
  console.log(`Indexed ${indexed}: ${seen.at(-1)}`)
}
if (seen.join() !== '90 80 70,90 90 undefined') throw new Error('This has changed.')
JS
node main.mjs
