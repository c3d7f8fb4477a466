"""The connections to one node."""

from __future__ import annotations

import random
import re
import socket
import ssl
import time
from collections import deque
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import quote, urlsplit

from ._http import Connection, TlsConnection, seconds_until
from ._tasks import Signal, start_thread

IDLE_SECONDS = 30
"""A node closes an idle connection after 65 seconds."""
SEEK_SECONDS = 60
"""For how long a node that has failed, or that isn't the leader, is left out of the search for the leader."""
FRESH_SECONDS = 0.001
"""A connection that has just had a response is reused without checking that it is still open."""


class NoResponse(Exception):
    """An attempt ended without a complete response. Unless `is_sent` is false, the node may have applied it."""

    def __init__(self, url: str, cause: BaseException, *, is_sent: bool) -> None:
        super().__init__(f"{url} did not respond: {cause!r}")
        self.is_sent = is_sent
        # A certificate or the protocol was rejected. The other kinds of SSLError mean a broken connection.
        self.is_tls_failure = type(cause) in (ssl.SSLError, ssl.SSLCertVerificationError)


def check_url(url: str) -> str:
    url = url.strip()
    try:
        parsed = urlsplit(url)
        is_valid = parsed.scheme in ("http", "https") and parsed.port != 0 and (parsed.hostname or "").encode("idna")
    except ValueError:
        is_valid = False
    if not is_valid or "@" in parsed.netloc or re.search(r"[\x00-\x20?#]", url):
        raise ValueError(f"a node must be a URL such as http://10.0.0.1:7777; got {url!r}")
    return url.rstrip("/")


class Node:
    """It follows no redirects, and ignores the proxies in the environment. Any thread can use it."""

    def __init__(self, url: str, tls: ssl.SSLContext | None) -> None:
        parsed = urlsplit(url)
        self.url = url
        self._tls = tls if parsed.scheme == "https" else None
        self._host = (parsed.hostname or "").encode("idna").decode()
        self._port = parsed.port or (443 if parsed.scheme == "https" else 80)
        self._prefix = quote(parsed.path, safe="/%")
        host = f"[{self._host}]" if ":" in self._host else self._host
        self._authority = f"{host}:{parsed.port}" if parsed.port else host
        self._idle: deque[tuple[Connection, float]] = deque()
        self._lookup: Signal[None] | None = None
        self._addresses: list[Any] | Exception = []

    def message(self, method: str, path: str, headers: Mapping[str, str], body: str = "") -> bytes:
        """The body must be ASCII."""
        fields = "".join([f"{name}: {value}\r\n" for name, value in headers.items()])
        if method != "GET":
            fields += f"Content-Length: {len(body)}\r\n"
        return f"{method} {self._prefix}{path} HTTP/1.1\r\nHost: {self._authority}\r\n{fields}\r\n{body}".encode()

    def connection(self, deadline: float) -> Connection:
        """Returns an idle connection or a new one, or raises `NoResponse`. Pass it to `release` afterward."""
        while True:
            try:
                connection, since = self._idle.pop()
            except IndexError:
                break
            idle = time.monotonic() - since
            if idle < IDLE_SECONDS and (idle < FRESH_SECONDS or connection.is_quiet()):
                connection.deadline = deadline
                return connection
            connection.close()
        try:
            return self._connect(deadline)
        except Exception as error:
            raise NoResponse(self.url, error, is_sent=False) from error

    def release(self, connection: Connection) -> None:
        if connection.is_reusable:
            self._idle.append((connection, time.monotonic()))
        else:
            connection.close()

    def disconnect(self) -> None:
        while True:
            try:
                self._idle.pop()[0].close()
            except IndexError:
                return

    def _connect(self, deadline: float) -> Connection:
        if self._tls is None:
            return Connection(self._socket(deadline), deadline)
        connection = TlsConnection(self._socket(deadline), deadline)
        try:
            connection.shake_hands(self._tls, self._host)
        except BaseException:
            connection.close()
            raise
        return connection

    def _socket(self, deadline: float) -> socket.socket:
        addresses = self._resolve(deadline)
        while True:
            family, kind, protocol, _, address = addresses.pop(0)
            opened = None
            try:
                opened = socket.socket(family, kind, protocol)
                # An address that drops packets must leave time for the others.
                opened.settimeout(seconds_until(deadline) / (len(addresses) + 1))
                opened.connect(address)
                opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                return opened
            except BaseException as error:
                if opened is not None:
                    opened.close()
                if not (addresses and isinstance(error, OSError)):
                    raise

    def _resolve(self, deadline: float) -> list[Any]:
        """A DNS lookup has no timeout, so it gets a thread, which all the attempts that need it share."""
        if re.fullmatch("[0-9.]+|.*:.*", self._host):
            return socket.getaddrinfo(self._host, self._port, 0, socket.SOCK_STREAM)
        lookup = self._lookup
        if lookup is None or lookup.is_set:
            started = lookup = Signal[None]()
            start_thread(lambda: self._look_up(started))
            self._lookup = lookup
        if not lookup.block(seconds_until(deadline)):
            raise TimeoutError("the DNS lookup timed out")
        addresses = self._addresses
        if isinstance(addresses, Exception):
            raise addresses
        return list(addresses)

    def _look_up(self, done: Signal[None]) -> None:
        try:
            self._addresses = socket.getaddrinfo(self._host, self._port, 0, socket.SOCK_STREAM)
        except OSError as error:
            self._addresses = error
        finally:
            done.set(None)


class Nodes:
    """All nodes, and the index of the one at which calls start."""

    def __init__(self, urls: Sequence[str], tls: ssl.SSLContext | None) -> None:
        self.all = [Node(url, tls) for url in urls]
        self.current = random.randrange(len(self.all))
        self._passed_until = [0.0] * len(self.all)

    def seek_leader(self, index: int) -> None:
        """Later calls try another node, because this one has to forward writes. Each gets a turn now and then."""
        now = time.monotonic()
        self._passed_until[index] = now + SEEK_SECONDS
        untried = [other for other, until in enumerate(self._passed_until) if until <= now]
        if untried and self.current == index:
            self.current = untried[0]

    def leave(self, index: int) -> int:
        """Returns the next node. Later calls start there too, unless another call has already moved on."""
        self._passed_until[index] = time.monotonic() + SEEK_SECONDS
        following = (index + 1) % len(self.all)
        if self.current == index:
            self.current = following
        return following
