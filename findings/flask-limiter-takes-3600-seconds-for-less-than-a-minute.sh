#!/usr/bin/env bash
# In Flask-Limiter, rejected requests use up a limit per 3600 seconds, but not a limit per hour.
#
# Expected: both spellings act alike. The shortest window is checked first, and what it rejects costs nothing in the longer one.
# Actual: the limits package orders windows by their unit and ignores the number, so 3600 seconds come before one minute.
# Seen with Flask-Limiter 3.13 and limits 5.8.0. Output: "1 hour: 2 served, 18 left; 3600 seconds: 2 served, 0 left".
# Why it matters: one burst locks a customer out for an hour instead of a minute, after 2 of their 20 requests were served.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --prefix "$dir/env" --override-channels --channel conda-forge \
  python=3.13 flask-limiter=3.13 limits=5.8.0 >install.log 2>&1 || { cat install.log; exit 1; }

cat >main.py <<'PY'
from flask import Flask
from flask_limiter import Limiter
from limits import parse

seen = []
for window in ("1 hour", "3600 seconds"):
    app = Flask("shop")
    limiter = Limiter(lambda: "customer", app=app, storage_uri="memory://")

    @app.get("/")
    @limiter.shared_limit(f"2 per minute; 20 per {window}", scope="api")
    def index():
        return "ok"

    served = sum(app.test_client().get("/").status_code == 200 for _ in range(20))
    left = limiter.limiter.get_window_stats(parse(f"20 per {window}"), "customer", "api").remaining
    seen.append(f"{window}: {served} served, {left} left")
print("; ".join(seen))
if "; ".join(seen) != "1 hour: 2 served, 18 left; 3600 seconds: 2 served, 0 left":
    raise SystemExit("This has changed.")
PY
env/bin/python main.py
