"""The connections to one node."""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import Mapping

import httpx

IDLE_SECONDS = 30
"""A node closes an idle connection after 65 seconds."""


class NoResponse(Exception):
    """An attempt ended without a complete response. Unless `is_sent` is false, the node may have applied it."""

    def __init__(self, reason: str, is_sent: bool, is_tls_failure: bool) -> None:
        super().__init__(reason)
        self.is_sent, self.is_tls_failure = is_sent, is_tls_failure


def check_url(url: str) -> str:
    try:
        parsed = httpx.URL(url.strip())
        is_valid = parsed.scheme in ("http", "https") and parsed.host and not (parsed.userinfo or parsed.query)
    except httpx.InvalidURL:
        is_valid = False
    if not is_valid:
        raise ValueError(f"a node must be a URL such as http://10.0.0.1:7777; got {url!r}")
    return url.strip().rstrip("/")


class Node:
    """Each connection has its own transport, so that one that fails or times out can be closed without the others.

    Unlike an httpx client, a transport follows no redirects, and ignores the proxies in the environment.
    """

    def __init__(self, url: str, tls: ssl.SSLContext) -> None:
        self.url = url
        self._tls = tls
        self._idle: list[tuple[httpx.AsyncHTTPTransport, float]] = []

    async def send(
        self, method: str, path: str, headers: Mapping[str, str], body: str, timeout: float
    ) -> httpx.Response:
        """Returns the whole response within `timeout` seconds, or raises `NoResponse`."""
        request = httpx.Request(
            method,
            self.url + path,
            headers=[(name.encode(), value.encode()) for name, value in headers.items()],
            content=body.encode(),
            # This expires before the attempt does, which shows that nothing was sent to an unreachable machine.
            extensions={"timeout": {"connect": 0.9 * timeout}},
        )
        if self._idle and time.monotonic() - self._idle[-1][1] > IDLE_SECONDS:
            await self.disconnect()
        transport = self._idle.pop()[0] if self._idle else httpx.AsyncHTTPTransport(verify=self._tls)
        try:
            # The timeouts of httpx apply to each read, so they wouldn't end a response that trickles in.
            response = await asyncio.wait_for(_exchange(transport, request), timeout)
        except asyncio.CancelledError:
            await transport.aclose()
            raise
        except Exception as error:
            # Some versions of httpx let the errors of the libraries below it through, so this catches them all.
            await transport.aclose()
            is_unsent = isinstance(error, (httpx.ConnectError, httpx.ConnectTimeout, ssl.SSLCertVerificationError))
            raise NoResponse(f"{self.url} did not respond: {error!r}", not is_unsent, _is_tls_failure(error)) from error
        self._idle.append((transport, time.monotonic()))
        return response

    async def disconnect(self) -> None:
        idle, self._idle = self._idle, []
        for transport, _ in idle:
            await transport.aclose()


def _is_tls_failure(error: BaseException | None) -> bool:
    """Whether a certificate or the protocol was rejected. The other kinds of SSLError mean a broken connection."""
    while error is not None:
        if type(error) in (ssl.SSLError, ssl.SSLCertVerificationError):
            return getattr(error, "reason", None) != "UNEXPECTED_EOF_WHILE_READING"
        error = error.__cause__ or error.__context__
    return False


async def _exchange(transport: httpx.AsyncHTTPTransport, request: httpx.Request) -> httpx.Response:
    response = await transport.handle_async_request(request)
    response.request = request
    await response.aread()
    return response
