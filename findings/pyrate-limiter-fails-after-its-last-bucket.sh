#!/usr/bin/env bash
# In pyrate-limiter, a factory that has been without buckets for a while raises an error for every new one.
#
# Expected: buckets can be created and disposed of in any order, as with one bucket per active customer.
# Actual: the thread that cleans the buckets ends when it finds none, which it checks every ten seconds by default. The factory then tries to start
# that same thread again. Keeping one bucket for good avoids it.
# Seen with pyrate-limiter 4.1.0. Output: "threads can only be started once" for both new buckets, and no error if one bucket stays.
# Why it matters: a service that frees the buckets of idle customers works under load, and starts to fail after its first quiet moment.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --prefix "$dir/env" --channel conda-forge python=3.13 pyrate-limiter=4.1.0 >install.log 2>&1 || { cat install.log; exit 1; }

cat >main.py <<'PY'
import time
from pyrate_limiter import BucketFactory, Duration, InMemoryBucket, Rate

class Customers(BucketFactory):
    # No request is made, so nothing needs routing.
    wrap_item = get = None

    def add(self):
        return self.create(InMemoryBucket, [Rate(100, Duration.MINUTE)])

seen = []
for staying in (0, 1):
    customers = Customers()
    customers.leak_interval = 20
    buckets = [customers.add() for _ in range(staying + 1)]
    time.sleep(0.5)
    customers.dispose(buckets[0])
    time.sleep(1)
    for _ in range(2):
        try:
            customers.add()
            seen.append("created")
        except RuntimeError as error:
            seen.append(str(error))
    print(f"With {staying} left: {seen[-2:]}")
if seen != ["threads can only be started once"] * 2 + ["created"] * 2:
    raise SystemExit("This has changed.")
PY
env/bin/python main.py
