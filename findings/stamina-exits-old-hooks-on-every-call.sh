#!/usr/bin/env bash
# stamina exits the context manager of a retry hook again on every later attempt, even in other calls.
#
# Expected: it is entered before the wait and exited once after it, so a gauge of waiting calls returns to 0.
# Actual: all calls of a decorated function share one list of context managers to exit, which is never emptied.
# One made with contextlib.contextmanager hides this, since its generator can only finish once.
# Seen with stamina 25.2.0. Output: "after 3 retries: -3; after 10 calls without a failure: -33".
# Why it matters: the gauge falls for as long as the process runs, and every retry adds work to all future calls.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --prefix "$dir/env" --override-channels --channel conda-forge \
  python=3.13 stamina=25.2.0 tenacity=9.2.1 >install.log 2>&1 || { cat install.log; exit 1; }

cat >main.py <<'PY'
import stamina

class Waiting:
    count = 0

    def __enter__(self):
        Waiting.count += 1

    def __exit__(self, *_):
        Waiting.count -= 1

stamina.instrumentation.set_on_retry_hooks([lambda _: Waiting()])
failures = [ConnectionError() for _ in range(3)]

@stamina.retry(on=ConnectionError, wait_max=0.001)
def call():
    if failures:
        raise failures.pop()

call()
seen = [f"after 3 retries: {Waiting.count}"]
for _ in range(10):
    call()
seen.append(f"after 10 calls without a failure: {Waiting.count}")
print("; ".join(seen))
if "; ".join(seen) != "after 3 retries: -3; after 10 calls without a failure: -33":
    raise SystemExit("This has changed.")
PY
env/bin/python main.py
