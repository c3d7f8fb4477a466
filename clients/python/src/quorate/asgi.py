"""A middleware that enforces each customer's plan in FastAPI, Starlette, Django or any other ASGI app on asyncio."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from typing import Any, Literal

from ._arguments import Bounds
from ._client import AsyncQuorate
from ._middleware import Bill, Options, Rejection, is_preflight, is_success
from ._tasks import in_event_loop

__all__ = ["QuorateMiddleware"]

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]

# The messages that start a response, and the status of those that have none.
_HEADS = {"http.response.start": 0, "websocket.http.response.start": 0, "websocket.accept": 101}


class QuorateMiddleware:
    """Charges each request to a counter, adds the RateLimit headers, and responds with 429 if it doesn't fit.

    Put it inside your authentication and CORS middleware. A WebSocket handshake is checked like any other request, and
    a CORS preflight is not.

    Args:
        client: The middleware closes it at the end of the app's lifespan, so that pending commits are delivered.
        name: Returns the counter's name for a request, and may be async. Names appear in logs, so use a customer's ID
            rather than an API key.
        fail: What happens in an outage. "closed" responds with 503, and "open" admits requests without billing them.
            Nothing else fails open: an invalid token, a TLS failure or a name without a policy gets a 500.
        cost: An amount, or a function that returns one. 0 is free, but is rejected if nothing remains.
        charge: "upfront" takes one write, and its charge stays if the app fails. "on-success" holds the cost, and
            charges it when a billable status is sent.
        billable: Takes the status and the scope. By default, 2xx, 304 and an accepted WebSocket (101) are billable.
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
        billable: Callable[[int, Scope], bool] = is_success,
        bounds: Bounds | None = None,
        skip: Callable[[Scope], bool] | None = None,
    ) -> None:
        self._app, self._client, self._name, self._skip = app, client, name, skip
        self._options = Options(client, fail, cost, charge, bounds, billable)
        self._has_lifespan = False

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            return await self._lifespan(scope, receive, send)
        if not _is_checked(scope) or (self._skip is not None and self._skip(scope)):
            return await self._app(scope, receive, send)
        name: Any = self._name(scope)
        bill = Bill(self._options, scope, await name if inspect.isawaitable(name) else name)

        async def send_and_settle(message: Message) -> None:
            if message["type"] in _HEADS:
                # The work is done by now, so it is billed even if the response can't be delivered.
                bill.settle(message.get("status", _HEADS[message["type"]]))
                message = {**message, "headers": [*(message.get("headers") or ()), *_encoded(bill.headers)]}
            elif message["type"] == "websocket.close":
                bill.settle(403)
            await send(message)

        try:
            rejection = await in_event_loop(bill.check())
            if rejection is not None:
                return await _reject(scope, receive, send, rejection)
            await self._app(scope, receive, send_and_settle)
        finally:
            bill.cancel()
        if bill.job is not None and not self._has_lifespan:
            # Nothing may close the client, but a server that shuts down waits for its requests.
            await in_event_loop(bill.job._settling())

    async def _lifespan(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Closes the client last, because after a SIGTERM, uvicorn exits without running Python's exit handlers."""
        has_received = False

        async def receiving() -> Message:
            nonlocal has_received
            has_received = self._has_lifespan = True
            return await receive()

        async def sending(message: Message) -> None:
            if message["type"].startswith("lifespan.shutdown"):
                await self._client.close()
            await send(message)

        try:
            await self._app(scope, receiving, sending)
        except Exception:
            # This is how an app without a lifespan, such as Django, says so.
            if has_received:
                raise
        if not has_received:
            for phase in "startup", "shutdown":
                await receiving()
                await sending({"type": f"lifespan.{phase}.complete"})


def _is_checked(scope: Scope) -> bool:
    if scope.get("method") == "OPTIONS":
        return not is_preflight({name.decode("latin-1"): text.decode("latin-1") for name, text in scope["headers"]}.get)
    return scope["type"] in ("http", "websocket")


async def _reject(scope: Scope, receive: Receive, send: Send, rejection: Rejection) -> None:
    kind = "http"
    if scope["type"] == "websocket":
        kind = "websocket.http"
        if (await receive())["type"] != "websocket.connect":
            return
        if "websocket.http.response" not in (scope.get("extensions") or {}):
            return await send({"type": "websocket.close"})  # The server responds with 403.
    head = {"status": rejection.status.value, "headers": _encoded(rejection.headers)}
    await send({"type": f"{kind}.response.start", **head})
    await send({"type": f"{kind}.response.body", "body": rejection.body})


def _encoded(headers: Mapping[str, str]) -> list[tuple[bytes, bytes]]:
    return [(name.lower().encode(), value.encode()) for name, value in headers.items()]
