#!/usr/bin/env bash
# With `blocking=False`, pyrate-limiter rejects a request far below the limit if another thread is being checked at that moment.
#
# Expected: `blocking=False` means not waiting for the limit to reset, so False means that the limit is reached.
# Actual: the flag also applies to the limiter's internal lock, and a busy lock gives the same False. The lock is held during the store's I/O.
# Seen with pyrate-limiter 4.1.0 and its SQLite bucket. Output: under a limit of a million, one thread is admitted 400 times out of 400, and eight threads
# a varying fraction of that.
# Why it matters: a threaded web server responds with 429 to customers who have hardly used anything, and a test with one thread never shows it.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --prefix "$dir/env" --channel conda-forge python=3.13 pyrate-limiter=4.1.0 >install.log 2>&1 || { cat install.log; exit 1; }

cat >main.py <<'PY'
from concurrent.futures import ThreadPoolExecutor
from pyrate_limiter import Duration, Limiter, Rate, SQLiteBucket

def admitted(threads):
    limiter = Limiter(SQLiteBucket.init_from_file([Rate(1_000_000, Duration.HOUR)], db_path=f"{threads}.db"))
    with ThreadPoolExecutor(threads) as pool:
        count = sum(pool.map(lambda _: limiter.try_acquire("acme", blocking=False), range(400)))
    print(f"With {threads} thread(s), {count} of 400 are admitted")
    return count

if not admitted(1) == 400 > admitted(8):
    raise SystemExit("This has changed.")
PY
env/bin/python main.py
