#!/usr/bin/env bash
# DuckDB removes the quotes around a CSV field near the start of a file, but silently keeps them further down.
#
# Expected: a field of RFC 4180 has the same value in any row. A sample may guess the wrong type, but `"` is the default quote.
# Actual: if the rows that it samples have no quotes, DuckDB reads the whole file without a quote character. Passing `quote` avoids that.
# Seen with DuckDB 2.0.0. Output: "north;east" is north;east after 100 plain rows, and "north;east", with its quotes, after 30,000.
# Why it matters: most writers quote only the fields that need it, so once a report has grown, a join on the name drops those customers.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund @duckdb/node-api@2.0.0-r.1

cat >main.mjs <<'JS'
import { writeFileSync } from 'node:fs'
import { DuckDBInstance } from '@duckdb/node-api'

const database = await (await DuckDBInstance.create()).connect()
const seen = []
for (const [rows, options] of [[100, ''], [30_000, ''], [30_000, `, quote = '"'`]]) {
  const plain = Array.from({ length: rows }, (_, index) => `customer-${index},1\n`).join('')
  writeFileSync('usage.csv', `name,used\n${plain}"north;east",2\n`)
  const result = await database.runAndReadAll(`SELECT name FROM read_csv('usage.csv'${options}) WHERE used = 2`)
  seen.push(result.getRows()[0][0])
  console.log(`After ${rows} rows${options}: ${seen.at(-1)}`)
}
if (seen.join() !== 'north;east,"north;east",north;east') throw new Error('This has changed.')
JS
node main.mjs
