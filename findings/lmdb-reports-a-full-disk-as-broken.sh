#!/usr/bin/env bash
# LMDB reports a full disk as an I/O error if the commit fits in part.
#
# Expected: ENOSPC, which an ordinary write gets on the same disk.
# Actual: LMDB turns a partial write into EIO, instead of writing the rest to learn the real error.
# Seen with lmdb 2.9.4, on a tmpfs of 1 MB in a user namespace. Output:
#   lmdb: Input/output error
#   fs: ENOSPC
# Why it matters: an operator who reads "Input/output error" replaces a healthy disk, and discards intact data.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . lmdb@2.9.4

cat >main.mjs <<'JS'
import { writeFileSync } from 'node:fs'
import { open } from 'lmdb'

const value = Buffer.alloc(2_000_000)
const root = open('disk/data.mdb', { encoding: 'binary', overlappingSync: false })
try {
  root.transactionSync(() => root.putSync('key', value))
} catch (error) {
  console.log(`lmdb: ${error.message}`)
}
try {
  writeFileSync('disk/file', value)
} catch (error) {
  console.log(`fs: ${error.code}`)
}
await root.close()
JS
mkdir disk
unshare --map-root-user --mount sh -c 'mount -t tmpfs -o size=1m tmpfs disk && node main.mjs' | tee output
[[ $(<output) == $'lmdb: Input/output error\nfs: ENOSPC' ]]
