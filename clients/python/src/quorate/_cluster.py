"""Sends a request to one node after another until its outcome is known. This implements docs/client-contract.md."""

from __future__ import annotations

import asyncio
import random
import ssl
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

import httpx

from ._errors import HoldEnded, Mismatch, NotCounted, OverLimit, QuorateError, Unknown
from ._node import Node, NoResponse

T = TypeVar("T")

CONCURRENCY = 64
"""The most requests in flight, both for new work and for the holds of work that has been admitted."""
MAX_CALLS = 10_000
"""The most calls that can be pending. Further calls fail at once."""
FIRST_BACKOFF, MAX_BACKOFF = 0.02, 1.0
MAX_SDK_WAIT = 60
"""The longest Retry-After that the SDKs of OpenAI and Anthropic wait for."""

_OVER_LIMIT = {"out-of-bounds", "quota-exceeded", "contention", "no-plan", "blocked", "rate-limited"}
_MISMATCH = {"key-reused", "hold-mismatch", "grant-mismatch"}


@dataclass(frozen=True)
class Settings:
    nodes: Sequence[str]
    token: str | None
    tls: ssl.SSLContext
    timeout: float
    attempt_timeout: float


@dataclass(frozen=True)
class Request(Generic[T]):
    """What each attempt sends, and what the client needs to know to judge the responses.

    Attributes:
        parse: Reads a 200. It raises if the response is incomplete or not from a node.
        key: The idempotency key or the ID that makes a write safe to retry. None for a read.
        may_repeat: The caller chose the key, so an earlier call may have sent the same request.
        stores_rejection: False if a delayed attempt can still succeed after another one was rejected.
        is_urgent: The request is for work that has been admitted, so it must not wait behind new work.
    """

    method: str
    path: str
    parse: Callable[[httpx.Response], T]
    body: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)
    name: str = ""
    key: str | None = None
    may_repeat: bool = False
    stores_rejection: bool = True
    is_urgent: bool = False


class _Retry(Exception):
    """An attempt that another node, or the same one later, may do better at."""

    def __init__(self, code: str, reason: str, *, may_apply: bool, is_outage: bool = True, wait: float = 0) -> None:
        super().__init__(reason)
        self.code, self.may_apply, self.is_outage, self.wait = code, may_apply, is_outage, wait


class Cluster:
    """Use it only on the client's event loop."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self._nodes = [Node(url, settings.tls) for url in settings.nodes]
        self._current = random.randrange(len(self._nodes))
        self._lanes = {is_urgent: asyncio.Semaphore(CONCURRENCY) for is_urgent in (False, True)}
        self._calls = 0
        self._idle = asyncio.Event()
        self._idle.set()
        # Whether the latest call that had its turn met an outage. Calls that never get one can't tell by themselves.
        self._is_down = False

    async def send(self, request: Request[T], timeout: float | None = None, attempt_timeout: float | None = None) -> T:
        """Retries for `timeout` seconds. The error that it raises is true for all attempts."""
        if self._calls >= MAX_CALLS and not request.is_urgent:
            raise _undecided(request, False, "too-many-calls", f"{MAX_CALLS} calls are pending", outage=self._is_down)
        self._calls += 1
        self._idle.clear()
        try:
            timeout = self.settings.timeout if timeout is None else timeout
            return await self._retry(request, timeout, attempt_timeout or self.settings.attempt_timeout)
        finally:
            self._calls -= 1
            if self._calls == 0:
                self._idle.set()

    async def drain(self) -> None:
        await self._idle.wait()

    async def disconnect(self) -> None:
        for node in self._nodes:
            await node.disconnect()

    async def _retry(self, request: Request[T], timeout: float, attempt_timeout: float) -> T:
        deadline = time.monotonic() + timeout
        lane, patience, backoff, overloads = self._lanes[request.is_urgent], attempt_timeout, FIRST_BACKOFF, 0
        index: int | None = None
        failure: _Retry | None = None
        in_doubt, is_outage = False, True
        # The first wait outlasts the attempts of the calls ahead, whose failure is what tells an outage from a backlog.
        while await _acquire(lane, deadline - time.monotonic() + (0 if failure else attempt_timeout)):
            index = self._current if index is None else index
            try:
                limit = max(attempt_timeout, min(patience, deadline - time.monotonic()))
                return await self._attempt(request, index, limit, in_doubt)
            except _Retry as retry:
                failure = retry
            finally:
                lane.release()
            in_doubt |= failure.may_apply
            is_outage &= failure.is_outage
            index = self._leave(index)
            if failure.code == "no-response" and failure.may_apply:
                patience *= 2  # The whole cluster may just be slow.
            pause = random.uniform(0, backoff)
            if failure.wait:
                # Quick retries would multiply the load.
                pause = failure.wait * 2**overloads * random.uniform(1, 1.5)
                overloads += 1
            if time.monotonic() + pause >= deadline:
                self._is_down = is_outage
                break
            await asyncio.sleep(pause)
            backoff = min(2 * backoff, MAX_BACKOFF)
        if failure is None:
            raise _undecided(request, False, "too-many-calls", "timed out behind other calls", outage=self._is_down)
        reason = f"timed out; last attempt: {failure}"
        raise _undecided(request, in_doubt, failure.code, reason, outage=is_outage and self._is_down)

    def _leave(self, index: int) -> int:
        """Returns the next node. Later calls start there too, unless another call has already moved on."""
        following = (index + 1) % len(self._nodes)
        if self._current == index:
            self._current = following
        return following

    async def _attempt(self, request: Request[T], index: int, timeout: float, in_doubt: bool) -> T:
        node, token = self._nodes[index], self.settings.token
        headers = {"Accept": "application/json", **request.headers}
        if token:
            # The endpoint for gateways ignores the standard header, which is the end user's.
            headers |= {"Quorate-Token": token} if "Quorate-Limit" in headers else {"Authorization": f"Bearer {token}"}
        try:
            response = await node.send(request.method, request.path, headers, request.body, timeout)
        except NoResponse as error:
            raise _Retry("no-response", str(error), may_apply=error.is_sent, is_outage=not error.is_tls_failure) from error
        status, code = response.status_code, response.headers.get("Quorate-Error")
        if status == 200 and (request.key is None or "Counter-Outcome" in response.headers):
            try:
                result = request.parse(response)
            except (ValueError, LookupError, TypeError, AttributeError):
                pass
            else:
                self._is_down = False
                return result
        if code is None or status >= 500 or status == 408:
            raise _retry_of(response, code, f"{node.url} returned {status}: {_detail(response)}")
        self._is_down = False
        if status in (401, 403):
            self._leave(index)  # Nodes reload their tokens one by one.
        raise _final_error(request, response, code, in_doubt)


async def _acquire(lane: asyncio.Semaphore, timeout: float) -> bool:
    if not lane.locked():
        return await lane.acquire()
    try:
        return await asyncio.wait_for(lane.acquire(), max(timeout, 0))
    except asyncio.TimeoutError:
        return False


def _retry_of(response: httpx.Response, code: str | None, reason: str) -> _Retry:
    status, headers = response.status_code, response.headers
    if code is None:
        # A proxy can send any status for a request that it has forwarded.
        return _Retry("bad-response", reason, may_apply=True, is_outage=status >= 500)
    # The endpoint for gateways has no 520, so its 503 can stand for one.
    may_apply = status not in (408, 503) or code == "limit-unavailable"
    code = headers.get("Quorate-Cause") or code
    wait = (_retry_after(response) or 1) if "Quorate-Overloaded" in headers else 0
    return _Retry(code, reason, may_apply=may_apply, is_outage=code != "plan-unknown", wait=wait)


def _final_error(request: Request[Any], response: httpx.Response, code: str, in_doubt: bool) -> QuorateError:
    """Returns the error for a node's 4xx. If only a delayed attempt makes it `Unknown`, the rejection is its cause."""
    outcome, detail = response.headers.get("Counter-Outcome"), _detail(response)
    error: QuorateError
    if request.key is None:
        error = QuorateError(code, detail)
    elif code == "hold-ended":
        error = HoldEnded(code, detail)
        error.hold_status = response.headers.get("Hold-Status", "")
    elif code in _MISMATCH:
        error = Mismatch(code, detail)
    elif outcome == "refused" or code == "rate-limited":
        error = _over_limit(request, response, code) if code in _OVER_LIMIT else NotCounted(code, detail)
        if in_doubt and not request.stores_rejection:
            rejection, error = error, _undecided(request, True, code, f"a retry was rejected: {detail}")
            rejection.status = response.status_code
            error.__cause__ = rejection
    elif outcome == "not-counted" and not in_doubt:
        error = NotCounted(code, detail)
    else:
        error = _undecided(request, in_doubt, code, detail)
    error.status = response.status_code
    return error


def _undecided(request: Request[Any], in_doubt: bool, code: str, reason: str, *, outage: bool = False) -> QuorateError:
    """Returns the error for a call that no counter has decided, and that says nothing about earlier calls."""
    error: QuorateError
    if request.key is None:
        error = QuorateError(code, reason)
    elif in_doubt or request.may_repeat:
        error = Unknown(code, f"the write may or may not be applied: {reason}")
        error.key = request.key
    else:
        error = NotCounted(code, reason)
    error.outage = outage
    return error


def _over_limit(request: Request[Any], response: httpx.Response, code: str) -> OverLimit:
    problem = _problem(response)
    # The endpoint for gateways has one code for all rejections, and a more specific reason.
    error = OverLimit(problem.get("reason", code), _detail(response))
    error.counter = problem.get("name", request.name)
    error.retry_after = _retry_after(response)
    error.replayed = "Idempotent-Replayed" in response.headers
    headers = rate_limit_headers(response)
    # Keeps the SDKs of OpenAI and Anthropic from retrying, unless a short wait or a new key may help.
    if (error.retry_after or 0) > MAX_SDK_WAIT or (error.retry_after is None and not error.replayed):
        headers["X-Should-Retry"] = "false"
    error.headers = headers
    return error


def rate_limit_headers(response: httpx.Response) -> dict[str, str]:
    names = ("RateLimit", "RateLimit-Policy", "Retry-After")
    return {name: response.headers[name] for name in names if name in response.headers}


def _retry_after(response: httpx.Response) -> int | None:
    seconds = response.headers.get("Retry-After", "")
    return int(seconds) if seconds.isdecimal() else None


def _problem(response: httpx.Response) -> Mapping[str, Any]:
    try:
        problem = response.json()
    except ValueError:
        return {}
    return problem if isinstance(problem, dict) else {}


def _detail(response: httpx.Response) -> str:
    return str(_problem(response).get("detail") or response.text[:200].strip())
