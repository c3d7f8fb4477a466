"""HTTP/1.1 on a blocking socket. A general HTTP library would take most of a call's CPU time."""

from __future__ import annotations

import json
import os
import re
import socket
import ssl
import time
import weakref
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, TypeVar

T = TypeVar("T")

MAX_LINE = 65_536
"""The most bytes in the head of a response, or in a line of its framing."""
_PIECE = 65_536
_STATUS = re.compile(r"HTTP/1\.([01]) ([0-9]{3})(?: |$)")


class Response:
    """A whole response, or one line of a batch's. The names of its headers are in lowercase."""

    __slots__ = ("_json", "body", "headers", "status")

    def __init__(self, status: int, headers: dict[str, str], body: bytes = b"", parsed: Any = None) -> None:
        self.status, self.headers, self.body, self._json = status, headers, body, parsed

    def json(self) -> Any:
        if self._json is None:
            self._json = json.loads(self.body.decode())
        return self._json


class Connection:
    """Raises OSError if it fails or passes its `deadline`, and ValueError for a malformed response.

    Attributes:
        deadline: On the monotonic clock. It covers all reads together, so it also ends a response that trickles in.
        is_reusable: Whether the last response was read to its end, and the server keeps the connection open.
    """

    def __init__(self, connected: socket.socket, deadline: float) -> None:
        self.deadline = deadline
        self.is_reusable = False
        self._socket = connected
        self._buffer = b""
        self._keeps_alive = self._has_grace = False
        _open.add(self)

    def request(self, message: bytes) -> Response:
        """Returns the head of the response. Read the rest with `body`."""
        self.is_reusable, self._has_grace = False, True
        self._send(message)
        while True:
            first, *lines = self._until(b"\r\n\r\n").decode("latin-1").split("\r\n")
            match = _STATUS.match(first)
            if match is None:
                raise ValueError(f"the response is not HTTP: {first[:80]!r}")
            if not match[2].startswith("1"):
                break
        headers = {}
        for line in lines:
            name, _, value = line.partition(":")
            headers[name.lower()] = value.strip()
        self._keeps_alive = match[1] == "1" and "close" not in headers.get("connection", "").lower()
        return Response(int(match[2]), headers)

    def body(self, head: Response) -> Iterator[bytes]:
        """Yields the pieces of the body as they arrive."""
        if head.status in (204, 304):
            pass
        elif "transfer-encoding" in head.headers:
            while size := int(self._until(b"\r\n").partition(b";")[0], 16):
                yield from self._exactly(size)
                if self._until(b"\r\n"):
                    raise ValueError("a chunk of the response is longer than it claims")
            while self._until(b"\r\n"):
                pass  # A trailer.
        elif "content-length" in head.headers:
            yield from self._exactly(int(head.headers["content-length"]))
        else:
            yield self._buffer
            yield from iter(self._receive, b"")
            return
        self.is_reusable = self._keeps_alive and not self._buffer

    def is_quiet(self) -> bool:
        """Whether an idle connection is still open. A write on one that isn't would needlessly be in doubt."""
        try:
            self._socket.settimeout(0)
            self._socket.recv(1, socket.MSG_PEEK)
        except OSError as error:
            return isinstance(error, (BlockingIOError, TimeoutError))
        return False

    def interrupt(self) -> None:
        """Ends a read on another thread."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.is_reusable = False
        self._socket.close()

    def _until(self, separator: bytes) -> bytes:
        while separator not in self._buffer:
            if len(self._buffer) > MAX_LINE:
                raise ValueError(f"the response has a head or a line of more than {MAX_LINE} bytes")
            self._buffer += self._more()
        found, _, self._buffer = self._buffer.partition(separator)
        return found

    def _exactly(self, size: int) -> Iterator[bytes]:
        if size < 0:
            raise ValueError("the response has a negative length")
        while size:
            available = self._buffer or self._more()
            piece, self._buffer = available[:size], available[size:]
            size -= len(piece)
            yield piece

    def _more(self) -> bytes:
        if received := self._receive():
            return received
        raise ConnectionError("the connection was closed before the response was complete")

    def _send(self, data: bytes) -> None:
        self._socket.settimeout(seconds_until(self.deadline))
        self._socket.sendall(data)

    def _receive(self) -> bytes:
        if self.deadline > time.monotonic() or not self._has_grace:
            self._socket.settimeout(seconds_until(self.deadline))
        else:
            # This process may have been too busy to look in time, as when a greenlet blocks all others.
            self._has_grace = False
            self._socket.settimeout(0.001)
        return self._socket.recv(_PIECE)


class TlsConnection(Connection):
    """It encrypts in memory, because `wrap_socket` fails with a context that is older than gevent's patches."""

    def shake_hands(self, context: ssl.SSLContext, host: str) -> None:
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._pump(self._tls.do_handshake)

    def _send(self, data: bytes) -> None:
        self._pump(lambda: self._tls.write(data))

    def _receive(self) -> bytes:
        return self._pump(lambda: self._tls.read(_PIECE))

    def _pump(self, step: Callable[[], T]) -> T:
        while True:
            try:
                result = step()
            except ssl.SSLWantReadError:
                self._flush()
                received = super()._receive()
                if not received:
                    raise ConnectionError("the connection was closed") from None
                self._incoming.write(received)
            else:
                self._flush()
                return result

    def _flush(self) -> None:
        if self._outgoing.pending:
            super()._send(self._outgoing.read())


def seconds_until(deadline: float) -> float:
    left = deadline - time.monotonic()
    if left <= 0:
        raise TimeoutError("timed out")
    return min(left, 86_400)


_open: weakref.WeakSet[Connection] = weakref.WeakSet()


def _close_inherited() -> None:
    """Greenlets live on in a forked process, where they would read the responses that the parent is waiting for."""
    for connection in list(_open):
        connection.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_inherited)
