"""The benchmark's caller for Python. See README.md."""

import asyncio
import json
import os
import random
import sys
import time

CLIENT, CALLERS = sys.argv[1], int(sys.argv[2])


def connect():
    """Returns the function that adds 1 to a counter."""
    if CLIENT == "quorate":
        import quorate

        return (quorate.Quorate if CALLERS == 1 else quorate.AsyncQuorate)().add
    import redis.asyncio

    host, _, port = os.environ["REDIS_ADDRESS"].rpartition(":")
    return (redis.Redis if CALLERS == 1 else redis.asyncio.Redis)(host=host, port=int(port)).incr


def names(prefix, counters, seconds):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        yield f"{prefix}{random.randrange(counters)}"


async def call(add, plan):
    calls = 0
    for name in names(**plan):
        if CALLERS == 1:
            add(name)
        else:
            await add(name)
        calls += 1
    return calls


async def main():
    add = connect()
    for line in sys.stdin:
        plan, start = json.loads(line), time.monotonic()
        calls = sum(await asyncio.gather(*(call(add, plan) for _ in range(CALLERS))))
        print(json.dumps({"calls": calls, "seconds": time.monotonic() - start}), flush=True)


asyncio.run(main())
