#!/usr/bin/env bash
# The npm package tla-checker reports that a false invariant holds, without a warning, in two ordinary constructs of TLA+.
#
# Expected: both invariants are violated in the initial state.
# Actual: both hold.
#   1. Given `AtMost(a, b) == a <= b`, the operator `AtLeast(a, b) == AtMost(b, a)` is true for 1 and 2. With other
#      parameter names, it is false.
#   2. `{1} \X {2} \X {3}` doesn't contain <<1, 2, 3>>, but <<<<1, 2>>, 3>>.
# Seen with tla-checker 0.9.0.
# Why it matters: a passing model check is taken as proof. Compare state counts with TLC's, and check that deliberate bugs
# are caught.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --no-audit --no-fund tla-checker@0.9.0

cat >check.mjs <<'JS'
import { readFileSync } from 'node:fs'
import { check_spec_with_options, initSync } from 'tla-checker'

initSync({ module: readFileSync('node_modules/tla-checker/tla_checker_bg.wasm') })
const seen = [
  'AtLeast(x, 2)',
  'AtLeastRenamed(x, 2)',
  '<<x, 2, 3>> \\notin ({1} \\X {2} \\X {3})',
  '<< <<x, 2>>, 3>> \\notin ({1} \\X {2} \\X {3})',
].map((claim) => {
  const module = `---- MODULE M ----
EXTENDS Integers
VARIABLE x
AtMost(a, b) == a <= b
AtLeast(a, b) == AtMost(b, a)
AtLeastRenamed(c, d) == AtMost(d, c)
Init == x = 1
Next == x' = x
Claim == ${claim}
====`
  const options = JSON.stringify({ cfg_source: 'INIT Init\nNEXT Next\nINVARIANT Claim' })
  const { success, error_type, warnings } = JSON.parse(check_spec_with_options(module, options))
  const verdict = success ? 'holds' : error_type
  console.log(`with x = 1, ${claim}: ${verdict}, ${warnings.length} warnings`)
  return verdict
})
if (seen.join() !== 'holds,InvariantViolation,holds,InvariantViolation') throw new Error('This has changed.')
JS
node check.mjs
