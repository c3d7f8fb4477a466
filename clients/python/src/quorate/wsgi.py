"""A middleware that enforces each customer's plan in Django, Flask or any other WSGI app."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Literal

from ._arguments import Bounds
from ._client import Quorate
from ._middleware import Bill, Options, is_preflight, is_success
from ._tasks import run

__all__ = ["QuorateMiddleware"]

Environ = dict[str, Any]
Write = Callable[[bytes], object]
StartResponse = Callable[..., Write]
App = Callable[[Environ, StartResponse], Iterable[bytes]]


class QuorateMiddleware:
    """Charges each request to a counter, adds the RateLimit headers, and responds with 429 if it doesn't fit.

    It has the arguments of `quorate.asgi.QuorateMiddleware`, whose functions get the WSGI environment here, and can't
    be async. Pending commits are delivered when the worker exits.
    """

    def __init__(
        self,
        app: App,
        *,
        client: Quorate,
        name: Callable[[Environ], str],
        fail: Literal["open", "closed"],
        cost: int | Callable[[Environ], int] = 1,
        charge: Literal["upfront", "on-success"] = "upfront",
        billable: Callable[[int, Environ], bool] = is_success,
        bounds: Bounds | None = None,
        skip: Callable[[Environ], bool] | None = None,
    ) -> None:
        self._app, self._name, self._skip = app, name, skip
        self._options = Options(client, fail, cost, charge, bounds, billable)

    def __call__(self, environ: Environ, start_response: StartResponse) -> Iterable[bytes]:
        if not _is_checked(environ) or (self._skip is not None and self._skip(environ)):
            return self._app(environ, start_response)
        bill = Bill(self._options, environ, self._name(environ))
        try:
            rejection = run(bill.check())
            if rejection is not None:
                start_response(f"{rejection.status.value} {rejection.status.phrase}", list(rejection.headers.items()))
                return [rejection.body]
            response = _Response(bill, start_response)
            body = response.body = self._app(environ, response.start)
        except BaseException:
            bill.cancel()
            raise
        # A server treats these specially, to send their length or to use sendfile, and they can't change the status.
        wrapper = environ.get("wsgi.file_wrapper")
        if isinstance(body, (list, tuple)) or (isinstance(wrapper, type) and isinstance(body, wrapper)):
            response.settle()
            bill.cancel()
            return body
        return response


class _Response:
    """A server sends the status with the first piece of the body. Until then, the app can still fail or change it."""

    def __init__(self, bill: Bill[Environ], start_response: StartResponse) -> None:
        self._bill, self._start_response = bill, start_response
        self._status = 0
        self.body: Iterable[bytes] = ()

    def start(self, status: str, headers: list[tuple[str, str]], *exc_info: Any, **named: Any) -> Write:
        write = self._start_response(status, [*headers, *self._bill.headers.items()], *exc_info, **named)
        self._status = int(status[:3])

        def settle_and_write(piece: bytes) -> object:
            self.settle()
            return write(piece)

        return settle_and_write

    def settle(self) -> None:
        self._bill.settle(self._status)

    def __iter__(self) -> Iterator[bytes]:
        try:
            for piece in self.body:
                self.settle()
                yield piece
            self.settle()
        finally:
            self._bill.cancel()  # Not every server calls `close`. uvicorn doesn't.

    def close(self) -> None:
        self._bill.cancel()
        if hasattr(self.body, "close"):
            self.body.close()

    def __del__(self) -> None:
        # Otherwise an outer layer that drops the response without closing it would keep the hold alive forever.
        self._bill.cancel()


def _is_checked(environ: Environ) -> bool:
    def header(name: str) -> str | None:
        field = name.upper().replace("-", "_")
        return environ.get(field if field == "CONTENT_LENGTH" else f"HTTP_{field}")

    return environ["REQUEST_METHOD"] != "OPTIONS" or not is_preflight(header)
