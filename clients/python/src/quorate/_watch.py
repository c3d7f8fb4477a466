"""Follows the changes of one counter, and fails over between the nodes."""

from __future__ import annotations

import json
import os
import random
import time
from collections.abc import Iterator

from ._arguments import path_of
from ._cluster import FIRST_BACKOFF, MAX_BACKOFF, Cluster
from ._errors import QuorateError
from ._http import MAX_LINE, Connection, Response
from ._node import Node, NoResponse
from ._outcomes import Retry, final_error, retry_of
from ._request import Request
from ._results import Counter, counter_of
from ._tasks import Signal, start_thread

MAX_WATCHES = 1_000
"""The most watches that a client can have open. Each takes a thread and a connection."""
SILENCE_SECONDS = 15
"""A node sends a heartbeat every five seconds."""


class Watch:
    """A cursor whose thread reads ahead and keeps only the latest state, so that a slow reader never lags behind."""

    def __init__(self, cluster: Cluster, name: str, watches: set[Watch]) -> None:
        self._cluster, self._name, self._watches = cluster, name, watches
        self._path = path_of("counter", name, "available")
        self._pid = os.getpid()
        self._latest: Counter | None = None
        self._slot = ""
        self._returned: Counter | None = None
        self._events = 0
        self._error: Exception | None = None
        self._changed: Signal[None] = Signal()
        self._closed: Signal[None] = Signal()
        self._connection: Connection | None = None
        self._has_started = False

    async def next(self) -> list[Counter] | None:
        if not self._has_started:
            if len(self._watches) >= MAX_WATCHES:
                raise QuorateError("too-many-calls", f"{MAX_WATCHES} watches are open")
            self._has_started = True
            self._watches.add(self)
            start_thread(self._run)
        while True:
            changed = self._changed = Signal()
            latest = self._latest
            if self._closed.is_set:
                return None
            if latest is not None and latest != self._returned:
                self._returned = latest
                return [latest]
            if self._error is not None:
                raise self._error
            await changed

    def close(self) -> None:
        self._watches.discard(self)
        self._closed.set(None)
        self._changed.set(None)
        connection = self._connection
        if connection is not None and os.getpid() == self._pid:
            connection.interrupt()

    def _run(self) -> None:
        try:
            self._fail_over()
        except Exception as error:
            self._error = error
            self._changed.set(None)

    def _fail_over(self) -> None:
        """Gives up once no node has sent a state for the client's timeout."""
        nodes, timeout = self._cluster.nodes, self._cluster.settings.timeout
        index, deadline, backoff = nodes.current, time.monotonic() + timeout, FIRST_BACKOFF
        while os.getpid() == self._pid:
            events = self._events
            failure = self._follow(nodes.all[index])
            if self._events > events:
                deadline, backoff = time.monotonic() + timeout, FIRST_BACKOFF
            elif time.monotonic() >= deadline:
                error = QuorateError(failure.code, f"timed out; last attempt: {failure}")
                error.outage = failure.is_outage
                raise error
            if self._closed.block(max(failure.wait, random.uniform(0, backoff))):
                return
            # Streams have limits of their own, so a node that rejects one may well serve other calls.
            index, backoff = (index + 1) % len(nodes.all), min(2 * backoff, MAX_BACKOFF)

    def _follow(self, node: Node) -> Retry:
        """Reads one node's stream, and returns why it has ended."""
        settings = self._cluster.settings
        request: Request[None] = Request("GET", self._path, lambda _: None)
        headers = request.headers(settings.token) | {"Accept": "text/event-stream"}
        response: Response | NoResponse
        try:
            connection = self._connection = node.connection(time.monotonic() + settings.attempt_timeout)
            try:
                response = connection.request(node.message("GET", self._path, headers))
                if response.status == 200 and response.headers.get("content-type", "").startswith("text/event-stream"):
                    self._read(node, connection, response)
                    raise ConnectionError("the stream has ended")
                response.body = b"".join(connection.body(response))
            finally:
                self._connection = None
                connection.close()
        except NoResponse as error:
            response = error
        except (OSError, ValueError, LookupError, TypeError) as error:
            response = NoResponse(node.url, error, is_sent=False)
        if failure := retry_of(node.url, response):
            return failure
        assert isinstance(response, Response)
        raise final_error(request, response, False)

    def _read(self, node: Node, connection: Connection, head: Response) -> None:
        for fields in _events(connection.body(head)):
            connection.deadline = time.monotonic() + SILENCE_SECONDS
            if self._closed.is_set or "event" in fields:
                return
            if "id" not in fields:
                continue
            sent = state = counter_of({**json.loads(fields["data"]), "name": self._name})
            slot = fields["id"]
            # It may be from a lagging node. But slots also start over after a restore, and an expiry takes no new one.
            if slot < self._slot or (slot == self._slot and state != self._latest):
                state, slot = self._current(node)
            self._latest, self._slot = state, slot
            self._events += 1
            self._changed.set(None)
            # The node sends only what differs from its previous event, so it wouldn't report a return to that state.
            if state != sent:
                return

    def _current(self, node: Node) -> tuple[Counter, str]:
        settings = self._cluster.settings
        request = Request("GET", path_of("counter", self._name, "consistent_value"), bool)
        connection = node.connection(time.monotonic() + settings.attempt_timeout)
        try:
            response = connection.request(node.message("GET", request.path, request.headers(settings.token)))
            body = json.loads(b"".join(connection.body(response)))
        finally:
            node.release(connection)
        return counter_of(body), body["slot"]


def _events(pieces: Iterator[bytes]) -> Iterator[dict[str, str]]:
    """Yields the fields of each server-sent event. A heartbeat has only a comment, whose name is empty."""
    rest = b""
    for piece in pieces:
        *events, rest = (rest + piece).replace(b"\r\n", b"\n").split(b"\n\n")
        if len(rest) > MAX_LINE:
            raise ValueError(f"an event has more than {MAX_LINE} bytes")
        for event in events:
            yield {name: value.strip() for name, _, value in (one.partition(":") for one in event.decode().split("\n"))}
