"""The driver for the Python client, with the argument `threads` or `asyncio`. See ../README.md."""

import asyncio
import inspect
import json
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from quorate import (
    Addition,
    AsyncQuorate,
    Bounds,
    Charge,
    Contention,
    Mismatch,
    OverLimit,
    Quorate,
    QuorateError,
    Unknown,
)

IS_ASYNC = sys.argv[1] == "asyncio"


async def done(result):
    return await result if inspect.isawaitable(result) else result


async def each(items):
    if IS_ASYNC:
        async for item in items:
            yield item
    else:
        for item in items:
            yield item


def bounds_of(fields):
    return Bounds(limit=fields.get("limit"), **{name: int(fields[name]) for name in ("min", "max") if name in fields})


def failure_of(error):
    if isinstance(error, OverLimit):
        return {"outcome": "rejected", "code": error.code, "replayed": error.replayed, "retryAfter": error.retry_after}
    print(error, file=sys.stderr)
    if isinstance(error, Unknown):
        return {"outcome": "unknown", "key": error.key}
    return {"outcome": {Contention: "contention", Mismatch: "mismatch"}.get(type(error), "not-counted")}


def reply_of(result):
    """For what `add` or `get` has returned or raised."""
    if isinstance(result, QuorateError):
        return failure_of(result)
    return {"outcome": "ok", "value": str(result.value if result else 0)}


class Driver:
    async def run(self, command):
        try:
            return {"outcome": "ok", **(await getattr(self, command.pop("op"))(**command) or {})}
        except QuorateError as error:
            return failure_of(error)

    async def connect(self, nodes, token, timeoutMs, attemptTimeoutMs):
        kind = AsyncQuorate if IS_ASYNC else Quorate
        self.client = kind(nodes, token=token, timeout=timeoutMs / 1000, attempt_timeout=attemptTimeoutMs / 1000)

    async def add(self, name, amount, key=None, **bounds):
        return reply_of(await done(self.client.add(name, int(amount), bounds_of(bounds), key=key)))

    async def addAll(self, counters, key=None):
        charges = [Charge(one["name"], int(one["amount"]), bounds_of(one)) for one in counters]
        await done(self.client.add_all(charges, key=key))

    async def addMany(self, counters):
        additions = [Addition(one["name"], int(one["amount"]), bounds_of(one), one.get("key")) for one in counters]
        return {"replies": [reply_of(result) for result in await done(self.client.add_many(additions))]}

    async def get(self, name):
        return reply_of(await done(self.client.get(name)))

    async def getMany(self, names):
        return {"replies": [reply_of(result) for result in await done(self.client.get_many(names))]}

    async def set(self, name, value):
        await done(self.client.set(name, int(value)))

    async def delete(self, name):
        await done(self.client.delete(name))

    async def list(self, prefix):
        return {"names": [counter.name async for counter in each(self.client.list(prefix))]}

    async def sum(self, prefix):
        return {"value": str(await done(self.client.sum(prefix)))}

    async def available(self, name):
        return {"value": str((await done(self.client.available(name))).available)}

    async def watch(self, name, until):
        async for counter in each(self.client.watch(name)):
            if counter.value == int(until):
                return

    async def hold(self, name, amount, id, ttlMs, **bounds):
        await done(self.client.hold(name, int(amount), bounds_of(bounds), id=id, ttl=ttlMs / 1000))

    async def setPlan(self, name, plan, key=None):
        return {"replayed": (await done(self.client.set_plan(name, plan, key=key))).replayed}

    async def block(self, name, id):
        await done(self.client.set_override(name, id, blocked=True))

    async def unblock(self, name, id):
        await done(self.client.end_override(name, id))

    async def grant(self, name, id, amount):
        await done(self.client.grant_credits(name, id, int(amount), expires="period-end"))

    async def usage(self, name):
        return {"value": str(sum(row.used for row in await done(self.client.usage(name))))}

    async def start(self, name, amount, ttlMs, **bounds):
        job = self.client.holding(name, int(amount), bounds_of(bounds), ttl=ttlMs / 1000)
        self.job = await job.__aenter__() if IS_ASYNC else job.__enter__()

    async def report(self, amount):
        self.job.report(int(amount))

    async def finish(self, report=None, fails=False):
        if report is not None:
            with suppress(RuntimeError):  # It raises after "close".
                self.job.report(int(report))
        failure = (RuntimeError, RuntimeError(), None) if fails else (None, None, None)
        await done((self.job.__aexit__ if IS_ASYNC else self.job.__exit__)(*failure))

    async def close(self):
        await done(self.client.close())

    async def together(self, commands):
        if IS_ASYNC:
            return {"replies": await asyncio.gather(*map(self.run, commands))}
        with ThreadPoolExecutor(len(commands)) as threads:
            return {"replies": [*threads.map(lambda command: asyncio.run(self.run(command)), commands)]}


async def main():
    driver = Driver()
    # Reading blocks this event loop, which must not keep the client from extending and committing holds.
    for line in sys.stdin:
        print(json.dumps(await driver.run(json.loads(line))), flush=True)


asyncio.run(main())
