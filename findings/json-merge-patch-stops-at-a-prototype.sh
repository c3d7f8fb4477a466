#!/usr/bin/env bash
# The npm package json-merge-patch silently drops every member of a patch that follows one named "prototype".
#
# Expected: RFC 7396 has no reserved names, so all three plans change. A library that distrusts a name would skip that
# member, or throw an error.
# Actual: it stops at that member and returns what it has so far, so the result depends on the order of the members. That
# happens even with a patch from its own `generate`.
# Seen with json-merge-patch 1.0.2.
# Why it matters: "prototype" is an ordinary name for a plan, a project or a stage. Unrelated changes are lost with it,
# and the update still succeeds.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund json-merge-patch@1.0.2

cat >patch.mjs <<'JS'
import mergePatch from 'json-merge-patch'

const limits = { free: 10, prototype: 100, pro: 1000 }
const patch = mergePatch.generate(limits, { free: 20, prototype: 200, pro: 2000 })
const reordered = { pro: 2000, free: 20, prototype: 200 }
const seen = [patch, reordered].map((one) => {
  const result = mergePatch.apply({ ...limits }, one)
  console.log(`${JSON.stringify(one)} yields ${JSON.stringify(result)}`)
  return Object.values(result).join()
})
if (seen.join(' ') !== '20,100,1000 20,100,2000') throw new Error('This has changed.')
JS
node patch.mjs
