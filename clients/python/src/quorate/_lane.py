"""Carries attempts to the nodes. A lone one is sent at once, and those that are waiting together share a request."""

from __future__ import annotations

import json
import os
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any

from ._http import MAX_LINE, Connection, Response
from ._node import Node, Nodes, NoResponse
from ._request import Request
from ._tasks import Signal, start_thread

CONCURRENCY = 64
"""The most requests that a lane has in flight, and so the most threads that it has."""
MAX_BATCH, MAX_BATCH_LENGTH = 256, 200_000
BUSY = 2
"""With this many batchable requests in flight, further attempts wait for company."""
GATHER_SECONDS = 0.002
"""The longest that they wait for it, so that a slow request holds up no others."""
ALONE_SECONDS = 60
"""How long no batches are sent after one was turned away, as by a proxy that doesn't allow their path."""
WORKER_IDLE_SECONDS = 30


class Attempt(Signal[Response | NoResponse | None]):
    """Awaiting it sends the request. The result is None if its turn didn't come by `start_by`.

    Attributes:
        index: The node. None stands for the one that is current when the attempt is sent.
    """

    __slots__ = ("_lane", "index", "request", "start_by", "timeout")

    def __init__(self, lane: Lane, request: Request[Any], index: int | None, timeout: float, start_by: float) -> None:
        super().__init__()
        self._lane, self.request, self.index, self.timeout, self.start_by = lane, request, index, timeout, start_by

    def notify(self, callback: Callable[[], object]) -> None:
        super().notify(callback)
        self._lane.enqueue(self)

    def block(self, timeout: float = -1) -> bool:
        return self._lane.send_here(self) or super().block(timeout)


class Lane:
    """A queue of attempts, and the threads that send them. They are started on demand, and end when they are idle."""

    def __init__(self, nodes: Nodes, token: str | None) -> None:
        self._nodes, self._token = nodes, token
        self._pid = os.getpid()
        self._lock = threading.Lock()
        # The attempts of one queue can share a request, if the last part of its key is true.
        self._queues: dict[tuple[int | None, float, bool], deque[Attempt]] = {}
        self._in_flight = 0
        self._batchable_in_flight = 0
        self._parked: list[Signal[None]] = []
        self._is_summoned = False
        self._alone_until = 0.0

    def send_here(self, attempt: Attempt) -> bool:
        """Sends the attempt on the calling thread, which is faster than a handoff, unless it should have company."""
        is_batchable = attempt.request.is_batchable
        with self._lock:
            if self._queues or self._in_flight >= CONCURRENCY or (is_batchable and self._batchable_in_flight >= BUSY):
                return False
            self._in_flight += 1
            self._batchable_in_flight += is_batchable
        try:
            self._exchange([attempt], is_batchable)
        finally:
            self._summon()
        return True

    def enqueue(self, attempt: Attempt) -> None:
        if os.getpid() != self._pid:
            return  # This is a greenlet that has lived on in a forked process. The parent sends its attempts.
        key = attempt.index, attempt.timeout, attempt.request.fits_batch() and time.monotonic() >= self._alone_until
        with self._lock:
            if key not in self._queues:
                self._queues[key] = deque()
            self._queues[key].append(attempt)
        self._summon()

    def _summon(self) -> None:
        """Makes sure that a worker is on its way to the queues. What is enqueued until it gets there goes together."""
        if self._is_summoned or not self._queues:
            return
        with self._lock:
            if self._is_summoned or self._in_flight >= CONCURRENCY:
                return
            self._is_summoned = True
            parked = self._parked.pop() if self._parked else None
        if parked is not None:
            return parked.set(None)
        try:
            start_thread(self._work)
        except RuntimeError:
            # The process can start no more threads, or it is exiting, and commits must still reach a node.
            self._serve()

    def _work(self) -> None:
        while os.getpid() == self._pid:
            self._serve()
            summons: Signal[None] = Signal()
            with self._lock:
                self._parked.append(summons)
            if not summons.block(WORKER_IDLE_SECONDS):
                with self._lock:
                    if summons in self._parked:
                        return self._parked.remove(summons)

    def _serve(self) -> None:
        with self._lock:
            should_gather = self._batchable_in_flight >= BUSY and all(key[2] for key in self._queues)
        if should_gather:
            time.sleep(GATHER_SECONDS)
        self._is_summoned = False
        while os.getpid() == self._pid and (taken := self._take()):
            self._summon()
            self._exchange(*taken)

    def _take(self) -> tuple[list[Attempt], bool] | None:
        """Removes the attempts for one request. The queues take turns."""
        with self._lock:
            if not self._queues or self._in_flight >= CONCURRENCY:
                return None
            key = next(iter(self._queues))
            queue, is_batchable = self._queues.pop(key), key[2]
            attempts, length = [queue.popleft()], 0
            while is_batchable and queue and len(attempts) < MAX_BATCH and length < MAX_BATCH_LENGTH:
                attempts.append(queue.popleft())
                request = attempts[-1].request
                # JSON can take twelve bytes for a character of a key, and two for one of a body.
                length += 100 + len(request.path) + 2 * len(request.body) + _escaped_length(request.key or "")
            if queue:
                self._queues[key] = queue
            self._in_flight += 1
            self._batchable_in_flight += is_batchable
        return attempts, is_batchable

    def _exchange(self, attempts: list[Attempt], is_batchable: bool) -> None:
        """Gives each attempt its result. Those that are left get theirs last, when the connection is free again."""
        now = time.monotonic()
        index = self._nodes.current if attempts[0].index is None else attempts[0].index
        due = [attempt for attempt in attempts if attempt.start_by >= now]
        for attempt in attempts:
            attempt.index = index
        result: Response | NoResponse | None
        try:
            result = self._send(self._nodes.all[index], due, now + due[0].timeout) if due else None
        except NoResponse as error:
            result = error
        finally:
            with self._lock:
                self._in_flight -= 1
                self._batchable_in_flight -= is_batchable
        is_turned_away = len(due) > 1 and isinstance(result, Response) and self._is_turned_away(result)
        for attempt in attempts:
            if attempt.start_by < now:
                attempt.set(None)
            elif is_turned_away:
                self.enqueue(attempt)
            elif not attempt.is_set:
                attempt.set(result)

    def _is_turned_away(self, response: Response) -> bool:
        """Whether none of a batch was tried. Only a node can say so, because a proxy may have forwarded it."""
        # The node hasn't seen the keys in the batch, so its outcome doesn't cover earlier calls with them.
        response.headers.pop("counter-outcome", None)
        if not 400 <= response.status < 500 or response.status in (408, 429):
            return False
        self._alone_until = time.monotonic() + ALONE_SECONDS
        return "quorate-error" in response.headers

    def _send(self, node: Node, attempts: list[Attempt], deadline: float) -> Response | None:
        """Returns the response that goes for all attempts, or None once each has had its own."""
        request = attempts[0].request
        if len(attempts) > 1:
            body = '{"requests":[' + ",".join([attempt.request.batched() for attempt in attempts]) + "]}"
            request = Request("POST", "/counters/batch", bool, body)
        connection = node.connection(deadline)
        try:
            response = connection.request(
                node.message(request.method, request.path, request.headers(self._token), request.body)
            )
            has_lines = response.headers.get("content-type", "").startswith("application/x-ndjson")
            if len(attempts) > 1 and response.status == 200 and has_lines:
                if "quorate-leader" not in response.headers:
                    self._nodes.seek_leader(self._nodes.all.index(node))
                _deliver(connection, response, attempts)
                return None
            response.body = b"".join(connection.body(response))
            return response
        except Exception as error:
            raise NoResponse(node.url, error, is_sent=True) from error
        finally:
            node.release(connection)


def _escaped_length(key: str) -> int:
    return len(key) * (2 if key.isascii() else 12)


def _deliver(connection: Connection, head: Response, attempts: list[Attempt]) -> None:
    """Gives each attempt its line as soon as that arrives, so that none waits for a slower one."""
    missing = dict(enumerate(attempts))
    for line in _lines(connection.body(head)):
        headers = {name.lower(): value for name, value in line["headers"].items()}
        if line.get("outcome"):
            headers["counter-outcome"] = line["outcome"]
        missing.pop(line["index"]).set(Response(line["status"], headers, parsed=line["body"]))
    if missing:
        raise ConnectionError("the response was cut off")


def _lines(pieces: Iterator[bytes]) -> Iterator[Any]:
    rest = b""
    for piece in pieces:
        whole, _, rest = (rest + piece).rpartition(b"\n")
        if len(rest) > MAX_LINE:
            raise ValueError(f"a line of the response has more than {MAX_LINE} bytes")
        yield from json.loads("[" + whole.decode().replace("\n", ",") + "]")
