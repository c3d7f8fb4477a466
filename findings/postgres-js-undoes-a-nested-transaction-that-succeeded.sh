#!/usr/bin/env bash
# In Postgres.js 4, a nested `sql.begin` reports success, and is then undone by another that runs beside it and fails.
#
# Expected: the manual says that a function that opens a transaction can be given either the pool or a transaction, and allows Promise.all in one.
# So a failure undoes only its own writes, or the overlap is an error.
# Actual: both calls become savepoints on one connection. The second lies inside the first, whose rollback takes it along. The outer transaction commits.
# Seen with postgres 4.4.0 and PostgreSQL 18.6. Output: the second charge is fulfilled in both cases, and stored only when it is given the pool.
# Why it matters: a job that charges several customers with Promise.allSettled loses charges that it has reported as made.
set -euo pipefail

dir=$(mktemp -d)
# PostgreSQL refuses to run as root.
owner() { if [ "$(id -u)" = 0 ]; then runuser -u nobody -- "$@"; else "$@"; fi; }
server() { owner "$dir/env/bin/pg_ctl" --silent -D "$dir/db/data" -l "$dir/db/log" -o "-h '' -k $dir/db" "$@"; }
trap 'server stop -m immediate 2>/dev/null || true; rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund postgres@4.4.0
HOME=$dir MAMBA_ROOT_PREFIX=$dir/mamba micromamba create --yes --quiet --prefix "$dir/env" \
  --channel conda-forge postgresql=18.6 >install.log 2>&1 || { cat install.log; exit 1; }

chmod 711 .
mkdir -m 700 db
chown "$(owner id -u)" db
owner env/bin/initdb --no-sync --auth trust -U shop db/data >init.log
server start

cat >main.mjs <<'JS'
import postgres from 'postgres'

const pool = postgres({ host: `${process.cwd()}/db`, user: 'shop', database: 'postgres' })
await pool`CREATE TABLE charges (customer text)`

function chargeBoth(sql) {
  const charge = (customer, check) =>
    sql.begin(async (sql) => {
      await sql`INSERT INTO charges VALUES (${customer})`
      await check?.()
    })
  // The first is declined only once the second has finished, so that the order is always the same.
  const first = charge('acme', () => second.then(() => Promise.reject(new Error('declined'))))
  const second = charge('globex')
  return Promise.allSettled([first, second])
}

const seen = []
for (const [given, run] of [['the pool', () => chargeBoth(pool)], ['a transaction', () => pool.begin(chargeBoth)]]) {
  const results = await run()
  const rows = await pool`DELETE FROM charges RETURNING customer`
  seen.push(`${results.map(({ status }) => status).join(' and ')}, stored: ${rows.map(({ customer }) => customer).join() || 'nothing'}`)
  console.log(`Given ${given}: ${seen.at(-1)}`)
}
await pool.end()
if (seen.join('; ') !== 'rejected and fulfilled, stored: globex; rejected and fulfilled, stored: nothing') throw new Error('This has changed.')
JS
node main.mjs
