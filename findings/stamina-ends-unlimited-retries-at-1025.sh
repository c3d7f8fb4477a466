#!/usr/bin/env bash
# With no limit on attempts or time, stamina gives up after 1,025 attempts, with an error of its own.
#
# Expected: it retries until the call succeeds, waiting for wait_max each time.
# Actual: it computes the exponential wait before it applies wait_max, and 2^1024 does not fit in a float.
# Seen with stamina 25.2.0. Output: "OverflowError after 1025 attempts".
# Why it matters: at five seconds per wait, a worker that should outlast any outage stops after 85 minutes.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --prefix "$dir/env" --override-channels --channel conda-forge \
  python=3.13 stamina=25.2.0 tenacity=9.2.1 >install.log 2>&1 || { cat install.log; exit 1; }

cat >main.py <<'PY'
import stamina

stamina.instrumentation.set_on_retry_hooks([])
attempts = 0

@stamina.retry(on=ConnectionError, attempts=None, timeout=None, wait_max=0.001)
def connect():
    global attempts
    attempts += 1
    if attempts < 1100:
        raise ConnectionError()
    return "connected"

try:
    seen = [connect()]
except Exception as error:
    seen = [f"{type(error).__name__} after {attempts} attempts"]
print("; ".join(seen))
if "; ".join(seen) != "OverflowError after 1025 attempts":
    raise SystemExit("This has changed.")
PY
env/bin/python main.py
