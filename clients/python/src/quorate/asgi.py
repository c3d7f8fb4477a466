"""A middleware that enforces each customer's plan in FastAPI, Starlette, Django or any other ASGI app on asyncio."""

from __future__ import annotations

import inspect
import json
import logging
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from contextlib import AsyncExitStack
from http import HTTPStatus
from typing import Any, Literal

from ._arguments import Bounds, Charge
from ._client import AsyncQuorate
from ._errors import OverLimit, QuorateError
from ._jobs import Job

__all__ = ["QuorateMiddleware"]

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]

log = logging.getLogger("quorate")

_REJECTIONS = {
    "quota-exceeded": "the quota is used up",
    "rate-limited": "too many requests",
    "blocked": "the account is blocked",
    "no-plan": "the account has no plan",
}


class QuorateMiddleware:
    """Charges each HTTP request to a counter, adds the RateLimit headers, and responds with 429 if it doesn't fit.

    Put it inside your authentication and CORS middleware. WebSockets pass without a check.

    Args:
        client: Close it at shutdown, so that pending commits are delivered.
        name: Returns the counter's name for a request, and may be async. Names appear in logs, so use a customer's ID
            rather than an API key.
        fail: What happens in an outage. "closed" responds with 503, and "open" admits requests without billing them.
            Nothing else fails open: an invalid token, a TLS failure or a name without a policy gets a 500.
        cost: An amount, or a function that returns one. 0 is free, but is rejected if nothing remains.
        charge: "upfront" takes one write, and its charge stays if the app fails. "on-success" holds the cost, and
            charges it only if the response's status is below 400.
        bounds: The limits or the rate, for counters without a policy.
        skip: Returns true for a request that is free.
    """

    def __init__(
        self,
        app: App,
        *,
        client: AsyncQuorate,
        name: Callable[[Scope], str | Awaitable[str]],
        fail: Literal["open", "closed"],
        cost: int | Callable[[Scope], int] = 1,
        charge: Literal["upfront", "on-success"] = "upfront",
        bounds: Bounds | None = None,
        skip: Callable[[Scope], bool] | None = None,
    ) -> None:
        if fail not in ("open", "closed") or charge not in ("upfront", "on-success"):
            raise ValueError('fail must be "open" or "closed", and charge must be "upfront" or "on-success"')
        self._app, self._client, self._name, self._fail = app, client, name, fail
        self._cost, self._charge, self._bounds, self._skip = cost, charge, bounds, skip

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or (self._skip is not None and self._skip(scope)):
            return await self._app(scope, receive, send)
        name: Any = self._name(scope)
        cost = self._cost(scope) if callable(self._cost) else self._cost
        charge = Charge(await name if inspect.isawaitable(name) else name, cost, self._bounds)
        job: Job | None = None
        headers: Mapping[str, str] = {}

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                # The work is done by now, so it is billed even if the response can't be delivered.
                if job is not None and message["status"] < 400:
                    job.report(cost)
                message = {**message, "headers": [*message.get("headers", ()), *_encoded(headers)]}
            await send(message)

        async with AsyncExitStack() as stack:
            try:
                if self._charge == "on-success" and cost != 0:
                    job = await stack.enter_async_context(self._client._checking(charge))
                    job.report(0)
                    headers = job.headers
                else:
                    headers = await self._client.enforce(charge.name, cost, charge.bounds)
            except OverLimit as error:
                detail = _REJECTIONS.get(error.code, "this request cannot be counted")
                return await _respond(send, 429, error.code, detail, error.headers)
            except QuorateError as error:
                log.warning("could not check a request of %r: %s", charge.name, error)
                if not (error.outage and self._fail == "open"):
                    return await _respond_unchecked(send, error)
            await self._app(scope, receive, send_with_headers)


async def _respond_unchecked(send: Send, error: QuorateError) -> None:
    """The error's own message is for the operator, and must not reach the end user."""
    if error.outage or error.code == "too-many-calls":
        await _respond(send, 503, "limit-unavailable", "the limit cannot be checked right now", {"Retry-After": "1"})
    else:
        await _respond(send, 500, "internal-error", "the limit cannot be checked", {})


async def _respond(send: Send, status: int, code: str, detail: str, headers: Mapping[str, str]) -> None:
    body = json.dumps({"title": HTTPStatus(status).phrase, "status": status, "code": code, "detail": detail}).encode()
    fields = {**headers, "Content-Type": "application/problem+json", "Content-Length": str(len(body))}
    await send({"type": "http.response.start", "status": status, "headers": _encoded(fields)})
    await send({"type": "http.response.body", "body": body})


def _encoded(headers: Mapping[str, str]) -> list[tuple[bytes, bytes]]:
    return [(name.lower().encode(), value.encode()) for name, value in headers.items()]
