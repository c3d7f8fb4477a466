#!/usr/bin/env bash
# After a disconnect, Starlette's StreamingResponse abandons a synchronous generator without closing it.
#
# Expected: the generator's `finally` and `with` blocks have run when the response ends, as WSGI's close() ensures.
# Actual: it stays suspended in a reference cycle, until the garbage collector finds it, on whichever thread that runs.
# Seen with Starlette 1.6.0, AnyIO 4.15.1 and Python 3.13. Output: "after the response: open; after a collection: closed".
# Why it matters: a lock, a transaction or a reservation in the generator is kept for as long as the process is quiet.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
micromamba create --yes --prefix "$dir/env" --override-channels --channel conda-forge \
  python=3.13 starlette=1.6.0 anyio=4.15.1 >install.log 2>&1 || { cat install.log; exit 1; }

cat >main.py <<'PY'
import asyncio
import gc
import time

from starlette.responses import StreamingResponse

state = "open"

def chunks():
    global state
    try:
        while True:
            time.sleep(0.01)
            yield b"x"
    finally:
        state = "closed"

async def main():
    has_body = asyncio.Event()

    async def receive():
        await has_body.wait()
        return {"type": "http.disconnect"}

    async def send(message):
        if message.get("body"):
            has_body.set()

    # Uvicorn announces this version of the ASGI specification for HTTP.
    await StreamingResponse(chunks())({"type": "http", "asgi": {"spec_version": "2.3"}}, receive, send)
    await asyncio.sleep(1)
    seen = f"after the response: {state}"
    gc.collect()
    await asyncio.sleep(0.1)
    seen += f"; after a collection: {state}"
    print(seen)
    if seen != "after the response: open; after a collection: closed":
        raise SystemExit("This has changed.")

gc.collect()
asyncio.run(main())
PY
env/bin/python main.py
