#!/usr/bin/env bash
# If `max` is raised while callers wait, lightning-pool lends one resource to two of them at once.
#
# Expected: each caller gets its own resource. The options of a running pool have public setters.
# Actual: a new resource is first put on the idle list, where a waiting caller takes it, and then handed to the caller it was made for.
# Seen with lightning-pool 4.14.0. Output: resources 1,2 if `max` is 2 from the start, and 1,1 if it is raised from 1 to 2.
# Why it matters: a backlog is just when a pool gets enlarged, and two transactions then run on one connection.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund lightning-pool@4.14.0

cat >main.mjs <<'JS'
import { setTimeout as sleep } from 'node:timers/promises'
import { Pool } from 'lightning-pool'

async function lent(max) {
  let made = 0
  const pool = new Pool({ create: () => sleep(20, { id: (made += 1) }), destroy() {} }, { max })
  const requests = [pool.acquire(), pool.acquire()]
  pool.options.max = 2
  const ids = (await Promise.all(requests)).map(({ id }) => id).join()
  console.log(`max from ${max} to 2: resources ${ids}, ${pool.acquired} counted as acquired`)
  await pool.close(0)
  return ids
}
if ((await lent(2)) !== '1,2' || (await lent(1)) !== '1,1') throw new Error('This has changed.')
JS
node main.mjs
