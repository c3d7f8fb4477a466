#!/usr/bin/env bash
# pandas reads a column of unsigned 64-bit integers exactly from a short CSV file, but silently as floats from a long one.
#
# Expected: the same type at any length, or the DtypeWarning that pandas gives when the parts of a file disagree.
# Actual: read_csv infers a type for each part. One with a value from 2^63 up is uint64, the others are int64, and together they become float64.
# That also rounds values that fit in an int64. `low_memory=False` avoids it.
# Seen with pandas 3.0.6. Output: 9007199254740993 in the first row is exact with 1,000 rows, and 9007199254740992 with 300,000, without a warning.
# Why it matters: a job that is exact in its tests rounds amounts or IDs once the file has grown.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --prefix "$dir/env" --channel conda-forge python=3.13 pandas=3.0.6 >install.log 2>&1 || { cat install.log; exit 1; }

cat >main.py <<'PY'
import io
import warnings
import pandas

warnings.simplefilter("error")
seen = []
for rows, options in [(1_000, {}), (300_000, {}), (300_000, {"low_memory": False})]:
    text = f"name,used\nfirst,{2**53 + 1}\n" + "other,1\n" * (rows - 2) + f"last,{2**63}\n"
    used = pandas.read_csv(io.StringIO(text), **options)["used"]
    seen.append(f"{used.dtype} {int(used[0])}")
    print(f"{rows} rows, {options}: {seen[-1]}")
if seen != ["uint64 9007199254740993", "float64 9007199254740992", "uint64 9007199254740993"]:
    raise SystemExit("This has changed.")
PY
env/bin/python main.py
