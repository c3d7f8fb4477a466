#!/usr/bin/env bash
# In Miller, abs, round, floor and ceil change a positive 64-bit integer.
#
# Expected: all four return such an integer as it is, since Miller's integers have 64 bits and its sums, max and // are exact.
# Actual: the result is that of a trip through a float, but is still an integer, so nothing shows that it was rounded.
# Seen with Miller 6.21.0. Output: each turns 9007199254740993 into the int 9007199254740992, while + 0, // 1 and max keep it.
# Why it matters: a script that takes abs of a refund, or rounds whatever it gets, alters large amounts that the rest of it keeps exact.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --prefix "$dir/env" --channel conda-forge miller=6.21.0 >install.log 2>&1 || { cat install.log; exit 1; }

printf 'used\n9007199254740993\n' >usage.csv
check() {
  seen=$(env/bin/mlr --icsv --onidx put -q "print typeof($1) . \" \" . ($1)" usage.csv)
  echo "$1: $seen"
  [ "$seen" = "int $2" ] || { echo "This has changed: expected int $2."; exit 1; }
}
for exact in '$used + 0' '$used // 1' 'max($used, 0)'; do check "$exact" 9007199254740993; done
for name in abs round floor ceil; do check "$name(\$used)" 9007199254740992; done
