"""A Quorate client that retries safely across nodes. It needs only Python 3.9 and its standard library, so copy it.

Use `Quorate` in scripts, Django and Flask, and `AsyncQuorate` under asyncio. Amounts are ints of any size. Bounds are
keywords such as max=300 or limit="100/60s", and a counter under a policy needs none. The dicts that methods return have
the fields of the HTTP responses in docs/reference.md.
"""

from __future__ import annotations

import asyncio
import atexit
import http.client
import json
import logging
import operator
import os
import random
import re
import ssl
import threading
import time
import uuid
from collections import deque
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import datetime
from email.message import Message
from typing import TYPE_CHECKING, Any, TypeVar
from urllib.parse import quote, urlencode, urlsplit

if TYPE_CHECKING:
    from typing import Concatenate, ParamSpec

    P = ParamSpec("P")
T = TypeVar("T")
Json = dict[str, Any]

LOCAL_NODES = "http://127.0.0.1:7777,http://127.0.0.1:7778,http://127.0.0.1:7779"
CONCURRENCY = 64  # the threads of an AsyncQuorate, the holds being placed at once, and a node's idle connections
IDLE_SECONDS = 30  # a node closes an idle connection after 65
SETTLE_SECONDS = 3600  # how long a `Hold` keeps retrying its commit or void
MAX_VOIDS = 1000  # with more holds than this, a void isn't retried in the background
ACCEPT_JSON = {"Accept": "application/json"}

log = logging.getLogger("quorate")


class Rejected(Exception):
    """The request got a 4xx, and `code` says why. Retrying it won't help."""

    def __init__(self, status: int, code: str | None, detail: str, in_doubt: bool, headers: dict[str, str]) -> None:
        super().__init__(status, code, detail, in_doubt, headers)
        self.status, self.code, self.detail = status, code, detail
        self.in_doubt = in_doubt  # An earlier attempt may still be on its way.
        self.headers = headers  # RateLimit, Retry-After and the like, to pass on to your own caller.

    def __str__(self) -> str:
        return f"{self.code}: {self.detail}"


class OverLimit(Rejected):
    """The amount doesn't fit, or the customer is blocked or has no plan. Nothing was counted. Send a 429."""


class Unknown(Exception):
    """No node gave a definite response in time. A write may have been applied, so repeat it with the same key or ID."""

    def __init__(self, message: str, in_doubt: bool = True) -> None:
        super().__init__(message)
        self.in_doubt = in_doubt  # False if none of this call's attempts can be applied.


class Outage(Unknown):
    """The outcome is unknown because the cluster is unreachable, is overloaded or has no majority."""


class Quorate:
    """Create one per process: it is safe to share between threads, and to create before a fork.

    The defaults come from QUORATE_NODES, QUORATE_TOKEN and QUORATE_TLS_CA. Proxies in the environment are ignored.
    A call moves to the next node after `attempt_timeout` seconds of silence, and stops retrying after `timeout`.
    Every call can raise `Rejected` or `Unknown`.
    """

    def __init__(
        self,
        nodes: Sequence[str] | None = None,
        token: str | None = None,
        timeout: float = 30,
        attempt_timeout: float = 2,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        nodes = nodes or os.environ.get("QUORATE_NODES", LOCAL_NODES)
        nodes = nodes.split(",") if isinstance(nodes, str) else nodes
        token = token or os.environ.get("QUORATE_TOKEN")
        # Otherwise http.client would fail on every node, and quote the token in its error.
        if token and not re.fullmatch("[!-~]+", token):
            raise ValueError("the token must be the output of `quorate tokens add`, without whitespace")
        self._nodes = [_Node(node, tls) for node in nodes]
        self._current, self._is_down = 0, False
        self._token = token
        self._timeout, self._attempt_timeout = timeout, attempt_timeout
        self._patience = max(timeout, attempt_timeout)
        self._lanes: dict[tuple[str, int], tuple[threading.Lock, threading.Semaphore]] = {}

    def enforce(self, /, name: str, cost: int = 1, *, fail_open: bool, **bounds: Any) -> dict[str, str]:
        """Charges one request to a plan, and returns the RateLimit headers for its response. Raises `OverLimit`.

        During an `Outage`, the request may or may not be counted, and `fail_open` admits it. Nothing else fails open:
        not an invalid token, a name without a policy, or a backlog of calls to a healthy cluster.
        """
        # All requests without a customer would otherwise be admitted as the same one.
        if re.search("[:/=]None($|[:/])|^[^:]*:$", name):
            raise ValueError(f"the name {name!r} was built from a missing value")
        # Unlike `add`, the endpoint for gateways also rejects in soft mode, and stores the request's ID only briefly.
        check = {"Quorate-Limit": _query({**bounds, "cost": _digits(cost), "request": uuid.uuid4()})}
        if self._token:
            check["Quorate-Token"] = self._token
        try:
            return self._request("POST", _path(name, root="gateway"), _verdict, None, "", {**ACCEPT_JSON, **check})
        except Rejected as error:
            if error.code == "bad-request" and "requires limit" in error.detail:
                error.detail = f"no policy matches {name!r}; check its prefix, and the nodes' --policies"
            raise
        except Outage as error:
            if not fail_open:
                raise
            log.warning("admitted a request without checking its plan: %s", error)
            return {}

    def add(self, /, name: str, amount: int, key: str, **bounds: Any) -> int:
        """Adds to a counter once per key, and returns the new value. Raises `OverLimit` if the amount doesn't fit."""
        return self._request("POST", _path(name), _value, bounds, _digits(amount), _key(key))

    def value(self, name: str) -> int:
        """Returns a counter's value. Like all reads here, it is linearizable."""
        return self._request("GET", _path(name, "consistent_value"), _value)

    def quota(self, /, name: str, **bounds: Any) -> Json:
        """Returns `plan`, what is `remaining` including credits and overage, and the state of each of the `limits`."""
        return self._json("GET", _path(name, "quota"), bounds)

    def usage(self, name: str) -> list[Json]:
        """Returns a row for each period and plan, with `start`, `end`, `included`, `credited`, `over` and `final`."""
        return list(self._json("GET", _path(name, "usage"))["periods"])

    def plan(self, name: str) -> Json:
        """Returns the `plan` and the `bounds` in effect, the subscription as `assignment`, and the `overrides`."""
        return self._json("GET", _path(name, "plan"))

    def set_plan(self, /, name: str, plan: str, *, key: str | None = None, **fields: Any) -> Json:
        """Replaces the whole subscription. Of fields such as anchor, until, then and note, only the cycle and revision stay.

        A change with a lower `revision` than the stored one gets `Rejected` with `plan-superseded`.
        """
        return self._assign("PUT", _path(name, "plan"), {"plan": plan, **fields}, key)

    def set_override(self, /, name: str, override_id: str, *, key: str | None = None, **fields: Any) -> Json:
        """Takes `raise_` or `cap` with sizes like {"rate": "500/1s"}, or blocked=True. A raise also needs `until`."""
        body = {field.rstrip("_"): one for field, one in fields.items()}
        return self._assign("PUT", _path(name, "overrides", override_id), body, key)

    def end_override(self, name: str, override_id: str, *, key: str | None = None, note: str | None = None) -> Json:
        """Ends an override, if there is one with this ID."""
        return self._assign("DELETE", _path(name, "overrides", override_id), {"note": note}, key)

    def _assign(self, method: str, path: str, fields: Json, key: str | None) -> Json:
        # None removes an anchor or a zone. Anywhere else, it is the same as leaving the field out.
        fields = {name: one for name, one in fields.items() if one is not None or name in ("anchor", "zone")}
        body = json.dumps(fields, default=datetime.isoformat, allow_nan=False)
        # The key keeps a late attempt from undoing a later change.
        return self._json(method, path, None, body, _key(key or str(uuid.uuid4())))

    def credits(self, name: str) -> Json:
        """Returns the credits that are `left`, and `grants`, each with what is `used`, `expired`, `revoked` and `left`."""
        pages = self._pages(_path(name, "credits"))
        return {"left": pages[-1]["left"], "grants": [grant for page in pages for grant in page["grants"]]}

    def activity(self, name: str) -> list[Json]:
        """Returns who changed the subscription, the overrides and the credits in the last 400 days, newest first."""
        return [change for page in self._pages(_path(name, "activity")) for change in page["activity"]]

    def _pages(self, path: str) -> list[Json]:
        pages = [self._json("GET", path)]
        while pages[-1]["next"] is not None:
            pages.append(self._json("GET", path, {"after": pages[-1]["next"]}))
        return pages

    def grant_credits(
        self, name: str, grant_id: str, amount: int, expires: datetime | str | None = None, note: str | None = None
    ) -> Json:
        """Grants credits once per ID, such as a payment's. `expires` is a time with a zone, or "period-end"."""
        query = {"expires": expires.isoformat() if isinstance(expires, datetime) else expires, "note": note}
        try:
            return self._json("PUT", _path(name, "credits", grant_id), query, _digits(amount))
        except Rejected as error:
            # A grant's rejection isn't stored, so a delayed attempt could still succeed.
            if error.in_doubt and error.status == 409:
                raise Unknown(f"the credits may be granted, and a retry got {error}") from error
            raise

    def revoke_credits(self, name: str, grant_id: str, amount: int | None = None, note: str | None = None) -> Json:
        """Takes back what is left of a grant, or up to the total `amount`. It is safe to repeat, and may come first."""
        return self._json("DELETE", _path(name, "credits", grant_id), {"amount": amount, "note": note})

    def holding(self, name: str, amount: int, ttl: str = "60s", **bounds: Any) -> Hold:
        """Reserves the most that a `with` block can cost, and then counts what it did cost. See `Hold`."""
        return Hold(self, name, amount, ttl, bounds)

    def hold(self, /, name: str, hold_id: str, amount: int, ttl: str = "60s", **bounds: Any) -> dict[str, str]:
        """Places a hold that any process can commit or void, and returns the RateLimit headers. Raises `OverLimit`.

        After `Unknown`, void the ID and use a new one, because a delayed attempt could still place this one.
        """
        path = _path(name, "holds", hold_id)
        try:
            return self._request("PUT", path, _admission, {"ttl": ttl, **bounds}, _digits(amount))
        except Rejected as error:
            # The rejection of a hold isn't stored, so a delayed attempt could still place it.
            if error.in_doubt and error.status == 409 and error.code != "hold-ended":
                try:
                    self.void(name, hold_id)
                except (Rejected, Unknown) as failure:
                    raise Unknown(f"the hold may be placed, and could not be voided: {failure}") from error
            raise

    def commit(self, name: str, hold_id: str, amount: int, force: bool = False) -> int:
        """Counts the final amount, releases the hold, and returns the new value. `force` ignores the bounds."""
        path = _path(name, "holds", hold_id, "commit")
        return self._request("POST", f"{path}?force" if force else path, _value, None, _digits(amount))

    def void(self, name: str, hold_id: str) -> int:
        """Releases a hold without counting it, and returns the counter's value."""
        return self._request("DELETE", _path(name, "holds", hold_id), _value)

    def usage_report(self, /, **query: Any) -> Iterator[Json]:
        """Iterates over the rows of GET /usage. It reads the whole report first, so that a truncated one is retried."""
        return self._request("GET", "/usage", _verified_rows, {**query, "format": "ndjson", "trailer": ""})

    def close(self, timeout: float = 30) -> None:
        """Ends the open holds with what they have reported, and waits up to `timeout` seconds for pending commits."""
        _finish([hold for hold in _holds.copy() if hold._quorate is self], timeout)
        for node in self._nodes:
            node.disconnect()

    @contextmanager
    def _turn(self, lane: str) -> Iterator[None]:
        """Limits the concurrent requests of holds. Each kind has its own lane, so that none can starve another."""
        # Work must start no faster than it can be extended and billed.
        width = CONCURRENCY * (2 if lane in ("extend", "settle") else 1)
        # A forked process needs new lanes, because it doesn't inherit the threads that would release the old ones.
        line, turns = self._lanes.setdefault((lane, os.getpid()), (threading.Lock(), threading.Semaphore(width)))
        since = time.monotonic()
        with line:  # A semaphore alone lets newcomers jump the queue.
            # Wait out the last attempts of the calls ahead, which tell an outage from a backlog.
            has_turn = turns.acquire(timeout=since + self._patience + self._attempt_timeout - time.monotonic())
        _call.queued = time.monotonic() - since  # Without a turn, this is so long that `_request` sends nothing.
        _call.turn = turns if has_turn else None
        try:
            yield
        finally:
            if _call.turn:
                turns.release()

    def _json(self, method: str, path: str, query: Json | None = None, body: str = "", key: Json | None = None) -> Json:
        return self._request(method, path, _object, query, body, {**ACCEPT_JSON, **(key or {})})

    def _request(
        self,
        method: str,
        path: str,
        parse: Callable[[str, Message], T],
        query: Json | None = None,
        body: str = "",
        headers: Mapping[str, str] | None = None,
    ) -> T:
        """Sends the same request to one node after another, until one of them gives a definite response."""
        target = f"{path}?{_query(query or {})}".rstrip("?")
        headers = {**(headers or {}), **({"Authorization": f"Bearer {self._token}"} if self._token else {})}
        queued = getattr(_call, "queued", 0)
        if queued > self._patience:
            kind = Outage if self._is_down else Unknown
            raise kind(f"{method} {path} timed out while queued behind other calls", in_doubt=False)
        deadline = time.monotonic() + self._timeout - queued
        index, backoff, overloads, in_doubt, is_outage = self._current, 0.02, 0, False, True
        silence = getattr(_call, "silence", self._attempt_timeout)
        while True:
            node, pause, is_sent = self._nodes[index], random.uniform(0, backoff), False
            try:
                connection = node.connect(min(silence, self._attempt_timeout))
                is_sent = True
                status, fields, text = node.send(connection, method, target, body, headers)
                if status < 500:
                    self._is_down = False
                if status == 200:
                    return parse(text, fields)
            except (OSError, http.client.HTTPException, ValueError) as error:
                # The node may have applied the request before the connection broke.
                failure = repr(error)
                in_doubt |= is_sent
                silence *= 2  # The whole cluster may just be slow.
                node.disconnect()
            else:
                # Only a node's errors have a code. A proxy can send a 409 or a 499 for a request that it has forwarded.
                code, failure = fields["Quorate-Error"], f"{status} {text}"
                if 300 <= status < 500 and status != 408 and (code or status not in (409, 429, 499)):
                    raise _error(status, fields, text, in_doubt and method != "GET")
                # 503 means "not applied" and 520 means "unknown". With a key, both are safe to retry.
                in_doubt |= code is None or status == 520
                is_outage &= code != "plan-unknown" and status != 429
                # Quick retries would multiply the load.
                if fields["Quorate-Overloaded"]:
                    pause = int(fields["Retry-After"] or 1) * 2**overloads * random.uniform(1, 1.5)
                    overloads += 1
            failed, index = index, (index + 1) % len(self._nodes)
            # Later calls avoid the node too, unless another thread has already moved on.
            if self._current == failed:
                self._current = index
            if time.monotonic() + pause >= deadline or not _back_off(pause, deadline):
                self._is_down = is_outage
                kind = Outage if is_outage else Unknown
                raise kind(f"{method} {path} timed out; last attempt, at {node.url.netloc}: {failure}", in_doubt)
            backoff = min(2 * backoff, 1)


class Hold:
    """A context manager for `with` or `async with`. If entering it raises, such as `OverLimit`, nothing is counted.

    When the block ends, however it does, the last `report` is counted, even beyond the plan, because the work is done.
    Without a report, the whole amount is counted, or nothing if the block raised or was canceled. To charge several
    counters, enter one hold for each in the same statement, and report to each. In a burst, holds queue up, and the
    wait counts toward the client's timeout.

    Each hold has a thread, which extends it while the block runs, and which no cancellation can interrupt. If the
    cluster is unavailable at the end, the block exits after the client's timeout, and the thread keeps retrying the
    commit for an hour. If it gives up, or the process exits first, it logs an error with the arguments for
    `Quorate.commit`. If the process is killed, the hold expires after its TTL, and counts nothing. While requests
    are slow, extensions raise a short TTL to as much as a minute.
    """

    def __init__(self, quorate: Quorate, name: str, amount: int, ttl: str, bounds: Json) -> None:
        self.name, self.id, self.amount = name, str(uuid.uuid4()), operator.index(amount)
        self.headers: dict[str, str] = {}  # The RateLimit headers, as of the placement.
        self.value: int | None = None  # The counter's value, once the commit or the void is confirmed.
        self._quorate = quorate
        self._ttl = _seconds(ttl)
        self._used: int | None = None
        self._ended = threading.Event()
        self._placed: Future[None] = _running()
        self._settled: Future[Rejected | None] = _running()
        self._thread = threading.Thread(target=self._run, args=(ttl, bounds), name="quorate-hold", daemon=True)

    def report(self, used: int) -> None:
        """Sets the total that the block has used so far. It doesn't block, so call it for every chunk of a stream."""
        if self._ended.is_set():
            raise RuntimeError("the hold has ended, so report inside its block")
        try:
            if operator.index(used) * self.amount < 0:
                raise ValueError(f"the amount must have the sign of the hold; got {used}")
            self._used = operator.index(used)
        finally:
            # An invalid report still shows that work was done, so its error must not void the hold.
            if self._used is None:
                self._used = self.amount

    def __enter__(self) -> Hold:
        self._start()
        try:
            self._placed.result()
        except BaseException:
            self._end(0)
            raise
        return self

    async def __aenter__(self) -> Hold:
        self._start()
        try:
            await asyncio.wrap_future(self._placed)
        except BaseException:
            self._end(0)
            raise
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        self._end(0 if failure else self.amount)
        self._thread.join(self._quorate._patience)
        self._check(failure)

    async def __aexit__(self, failure: type[BaseException] | None, *_: object) -> None:
        # This comes before any await, because Starlette cancels every await of a request whose client has gone.
        self._end(0 if failure else self.amount)
        settled = asyncio.wrap_future(self._settled)
        try:
            await asyncio.wait([settled], timeout=self._quorate._patience)
        finally:
            settled.cancel()
        self._check(failure)

    def _start(self) -> None:
        self._thread.start()
        _holds.add(self)
        self._settled.add_done_callback(lambda _: _holds.discard(self))

    def _end(self, default: int) -> None:
        if self._used is None:
            self._used = default
        self._ended.set()

    def _check(self, failure: type[BaseException] | None) -> None:
        if not self._settled.done():
            log.warning("still retrying %s", self._settlement())
        elif (rejection := self._settled.result()) and not failure:
            raise rejection

    def _settlement(self) -> str:
        return (
            f"commit({self.name!r}, {self.id!r}, {self._used}, force=True)" if self._used else f"the void of {self.id}"
        )

    def _run(self, ttl: str, bounds: Json) -> None:
        quorate, rejection = self._quorate, None
        try:
            with quorate._turn("place"):
                if self._ended.is_set():
                    raise Unknown("the hold was canceled before it was sent", in_doubt=False)
                sent_at = time.monotonic()
                self.headers = quorate.hold(self.name, self.id, self.amount, ttl, **bounds)
        except Exception as error:
            self._placed.set_exception(error)
            # The hold may still be placed, and would then block the customer's balance until it expires.
            if isinstance(error, Unknown) and error.in_doubt:
                self._settle(0, "retry")
        else:
            self._placed.set_result(None)
            self._extend_until_ended(sent_at)
            rejection = self._settle(self._used or 0, "settle")
        finally:
            self._settled.set_result(rejection)

    def _extend_until_ended(self, sent_at: float) -> None:
        quorate, ttl, path = self._quorate, self._ttl, _path(self.name, "holds", self.id, "extend")
        while True:
            latency, queued = time.monotonic() - sent_at, _call.queued
            # The next extension, or the commit, must get past a frozen node in time, but not give up on a slow one.
            _call.silence = max(ttl / 6, min(3 * latency, ttl / 3))
            if self._ended.wait(sent_at + ttl / 3 - time.monotonic()):
                return
            with quorate._turn("extend"), suppress(Unknown):
                if self._ended.is_set():
                    return
                # If requests are slow, a longer TTL both survives the delay and lowers the load.
                wanted = max(self._ttl, min(6 * (latency + max(queued, _call.queued)), 60))
                sent_at, ttl = time.monotonic(), self._ttl
                try:
                    quorate._request("POST", path, _value, {"ttl": f"{wanted * 1000:.0f}ms"})
                    ttl = wanted
                except Rejected as error:
                    if error.code == "hold-ended":
                        log.warning("a running block lost its hold on %r: %s", self.name, error)
                        break
        # Others can take the room of an expired hold, but the forced commit still counts.
        self._ended.wait()

    def _settle(self, used: int, lane: str) -> Rejected | None:
        quorate, deadline, in_doubt = self._quorate, time.monotonic() + SETTLE_SECONDS, False
        while True:
            try:
                with quorate._turn(lane):
                    if used:
                        self.value = quorate.commit(self.name, self.id, used, force=True)
                    else:
                        self.value = quorate.void(self.name, self.id)
                return None
            except (Rejected, Unknown) as error:
                in_doubt |= isinstance(error, Unknown)
                # After an unanswered attempt, a 401 or a 403 doesn't mean that the commit failed.
                if isinstance(error, Rejected) and not (in_doubt and error.status in (401, 403)):
                    log.error("%s was rejected: %s", self._settlement(), error)
                    return error if used else None
                # Requests keep arriving during an outage, so limit the voids. A hold that isn't voided expires.
                if time.monotonic() >= deadline or (not used and len(_holds) > MAX_VOIDS):
                    log.error("gave up on %s: %s", self._settlement(), error)
                    return None
            lane, _call.silence = "retry", quorate._attempt_timeout
            time.sleep(random.uniform(0.5, 1.5))


def _in_thread(
    method: Callable[Concatenate[Quorate, P], T],
) -> Callable[Concatenate[AsyncQuorate, P], Coroutine[Any, Any, T]]:
    async def call(self: AsyncQuorate, /, *args: P.args, **kwargs: P.kwargs) -> T:
        since = time.monotonic()
        future: Future[T] = _running()

        def run() -> None:
            _call.queued = time.monotonic() - since
            try:
                future.set_result(method(self._quorate, *args, **kwargs))
            except BaseException as error:
                future.set_exception(error)

        self._threads.submit(run)
        return await asyncio.wrap_future(future)

    call.__doc__ = method.__doc__
    return call


class AsyncQuorate:
    """Has the arguments and the methods of `Quorate`, and runs them in its own threads, off the event loop.

    Canceling a call only stops the waiting: the write goes on, and counts at most once. Await `close` on shutdown.
    """

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self._quorate = Quorate(*args, **kwargs)
        self._threads = ThreadPoolExecutor(CONCURRENCY, "quorate")
        self.holding = self._quorate.holding

    enforce = _in_thread(Quorate.enforce)
    add = _in_thread(Quorate.add)
    value = _in_thread(Quorate.value)
    quota = _in_thread(Quorate.quota)
    usage = _in_thread(Quorate.usage)
    usage_report = _in_thread(Quorate.usage_report)
    plan = _in_thread(Quorate.plan)
    set_plan = _in_thread(Quorate.set_plan)
    set_override = _in_thread(Quorate.set_override)
    end_override = _in_thread(Quorate.end_override)
    activity = _in_thread(Quorate.activity)
    credits = _in_thread(Quorate.credits)
    grant_credits = _in_thread(Quorate.grant_credits)
    revoke_credits = _in_thread(Quorate.revoke_credits)
    hold = _in_thread(Quorate.hold)
    commit = _in_thread(Quorate.commit)
    void = _in_thread(Quorate.void)

    async def close(self, timeout: float = 30) -> None:
        """Like `Quorate.close`, and also waits for the calls whose tasks were canceled."""
        await asyncio.to_thread(self._threads.shutdown)
        await asyncio.to_thread(self._quorate.close, timeout)


class _Node:
    """A node's idle connections. Each step is one operation on a deque, so it needs no lock."""

    def __init__(self, url: str, tls: ssl.SSLContext | None) -> None:
        self.url = urlsplit(url.strip())
        if self.url.scheme not in ("http", "https") or not self.url.hostname or self.url.username or self.url.port == 0:
            raise ValueError(f"a node must be a URL such as http://10.0.0.1:7777; got {url!r}")
        if self.url.scheme == "https" and tls is None:
            tls = ssl.create_default_context(cafile=os.environ.get("QUORATE_TLS_CA") or None)
        self._tls = tls
        self._idle: deque[tuple[http.client.HTTPConnection, float, int]] = deque(maxlen=CONCURRENCY)

    def connect(self, timeout: float) -> http.client.HTTPConnection:
        with suppress(IndexError):
            while True:
                connection, since, pid = self._idle.pop()
                # After a fork, two processes on one socket would read each other's responses.
                if pid == os.getpid() and time.monotonic() - since < IDLE_SECONDS and connection.sock:
                    connection.sock.settimeout(timeout)
                    return connection
                connection.close()
        if self.url.scheme == "https":
            connection = http.client.HTTPSConnection(self.url.netloc, timeout=timeout, context=self._tls)
        else:
            connection = http.client.HTTPConnection(self.url.netloc, timeout=timeout)
        connection.connect()
        return connection

    def send(
        self, connection: http.client.HTTPConnection, method: str, target: str, body: str, headers: Mapping[str, str]
    ) -> tuple[int, Message, str]:
        try:
            connection.request(method, self.url.path.rstrip("/") + target, body, headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace").strip()
        except BaseException:
            connection.close()
            raise
        self._idle.append((connection, time.monotonic(), os.getpid()))
        return response.status, response.headers, text

    def disconnect(self) -> None:
        with suppress(IndexError):
            while True:
                self._idle.pop()[0].close()


# In seconds: `queued` is how long this call waited for a thread or a turn, and `silence` limits its first attempt.
_call = threading.local()
_holds: set[Hold] = set()  # Those that aren't settled yet.


def _back_off(seconds: float, deadline: float) -> bool:
    """Gives up a hold's turn meanwhile, so that one failing counter can't block the others. False if time is up."""
    turn = getattr(_call, "turn", None)
    if turn:
        turn.release()
    time.sleep(seconds)
    if turn and not turn.acquire(timeout=deadline - time.monotonic()):
        _call.turn = None
        return False
    return True


def _finish(holds: Sequence[Hold], timeout: float) -> None:
    deadline = time.monotonic() + timeout
    for hold in holds:
        hold._end(0)
    for hold in holds:
        hold._thread.join(deadline - time.monotonic())
        if hold._thread.is_alive() and hold._used:
            log.error("gave up on %s: the client is closing", hold._settlement())


atexit.register(lambda: _finish(list(_holds), 30))


def _running() -> Future[Any]:
    """Returns a future that can't be canceled."""
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


def _error(status: int, fields: Message, text: str, in_doubt: bool) -> Rejected | Unknown:
    code, outcome = fields["Quorate-Error"], fields["Counter-Outcome"]
    with suppress(ValueError, LookupError, TypeError):
        text = json.loads(text)["detail"]
    # A 401, a 403 or a proxy's 4xx says nothing about earlier attempts.
    is_invalid = (code, outcome) == ("bad-request", "not-counted") or (code and status == 422)
    if in_doubt and not (outcome == "refused" or is_invalid or code in ("hold-ended", "rate-limited")):
        return Unknown(f"the write may have been applied, and its retry got {status} {text}")
    headers = _rate_limit(fields)
    if code not in ("rate-limited", "quota-exceeded", "out-of-bounds", "contention", "no-plan", "blocked"):
        return Rejected(status, code, text, in_doubt, headers)
    # Keeps the SDKs of OpenAI and Anthropic from retrying unless a short wait helps.
    if float(headers.get("Retry-After", "inf")) > 60:
        headers["X-Should-Retry"] = "false"
    return OverLimit(status, code, text, in_doubt, headers)


def _rate_limit(fields: Message) -> dict[str, str]:
    return {name: fields[name] for name in ("RateLimit", "RateLimit-Policy", "Retry-After") if name in fields}


def _value(text: str, _: Message) -> int:
    return int(text)


def _admission(text: str, fields: Message) -> dict[str, str]:
    int(text)  # Any other body is from a proxy.
    return _rate_limit(fields)


def _verdict(text: str, fields: Message) -> dict[str, str]:
    _object(text, fields)
    return _rate_limit(fields)


def _object(text: str, _: Message) -> Json:
    result = json.loads(text, object_hook=_with_integers)
    if not isinstance(result, dict) or "name" not in result:
        raise ValueError("the response is not from a node")
    return result


_AMOUNTS = {"value", "amount", "max", "used", "held", "remaining", "included", "credited", "over"}
_AMOUNTS |= {"left", "expired", "revoked", "total", "previous"}


def _with_integers(fields: Json) -> Json:
    """A node sends amounts as strings, because most JSON parsers would round them."""
    amounts = {name: one for name, one in fields.items() if name in _AMOUNTS and isinstance(one, str)}
    return {**fields, **{name: int(one) for name, one in amounts.items() if one != "unlimited"}}


def _verified_rows(text: str, _: Message) -> Iterator[Json]:
    *lines, trailer = text.split("\n")
    if json.loads(trailer or "{}").get("rows") != len(lines):
        raise ValueError("the report is truncated")
    return (_with_integers(json.loads(line)) for line in lines)


def _digits(amount: int) -> str:
    return f"{operator.index(amount):d}"


def _seconds(duration: str) -> float:
    number = duration.rstrip("smhd")
    return int(number) * {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}[duration[len(number) :]]


def _key(key: str) -> dict[str, str]:
    # Percent-encoding makes any key a valid header value.
    return {"Idempotency-Key": quote(key, safe="")}


def _query(parameters: Json) -> str:
    return urlencode({name: one for name, one in parameters.items() if one is not None}, doseq=True)


def _path(*segments: str, root: str = "counter") -> str:
    # A proxy would normalize these away, and send the request to another route.
    if any(segment in ("", ".", "..") for segment in segments):
        raise ValueError('a name or an ID cannot be empty, "." or ".."')
    return f"/{root}/" + "/".join(quote(segment, safe="") for segment in segments)
