"""The driver for the Python client, with the argument `threads` or `asyncio`. See ../README.md."""

import asyncio
import json
import sys

from quorate import AsyncQuorate, Bounds, Mismatch, NotCounted, OverLimit, Quorate, Unknown

IS_ASYNC = sys.argv[1] == "asyncio"


class Driver:
    async def connect(self, nodes, token, timeoutMs, attemptTimeoutMs):
        kind = AsyncQuorate if IS_ASYNC else Quorate
        self.client = kind(nodes, token=token, timeout=timeoutMs / 1000, attempt_timeout=attemptTimeoutMs / 1000)

    async def add(self, name, amount, key=None, limit=None):
        added = self.client.add(name, int(amount), Bounds(limit=limit), key=key)
        return {"value": str((await added if IS_ASYNC else added).value)}

    async def start(self, name, amount, ttlMs, limit=None):
        job = self.client.holding(name, int(amount), Bounds(limit=limit), ttl=ttlMs / 1000)
        self.job = await job.__aenter__() if IS_ASYNC else job.__enter__()

    async def finish(self, report=None, fails=False):
        if report is not None:
            self.job.report(int(report))
        failure = (RuntimeError, RuntimeError(), None) if fails else (None, None, None)
        await self.job.__aexit__(*failure) if IS_ASYNC else self.job.__exit__(*failure)


async def main():
    driver = Driver()
    # Reading blocks this event loop, which must not keep the client from extending and committing holds.
    for line in sys.stdin:
        command = json.loads(line)
        try:
            reply = {"outcome": "ok", **(await getattr(driver, command.pop("op"))(**command) or {})}
        except OverLimit as error:
            details = {"code": error.code, "replayed": error.replayed, "retryAfter": error.retry_after}
            reply = {"outcome": "rejected", **details}
        except (NotCounted, Mismatch, Unknown) as error:
            print(error, file=sys.stderr)
            reply = {"outcome": {NotCounted: "not-counted", Mismatch: "mismatch", Unknown: "unknown"}[type(error)]}
        print(json.dumps(reply), flush=True)


asyncio.run(main())
