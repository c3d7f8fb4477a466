"""A request to the cluster, and the two forms in which it is sent."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Generic, TypeVar

from ._arguments import key_field
from ._http import Response
from ._results import Json
from ._tasks import Signal

T = TypeVar("T")

MAX_BATCHED_LENGTH = 4_096
"""A larger request goes alone, so that it can't get a whole batch rejected."""


@dataclass(slots=True)
class Request(Generic[T]):
    """What each attempt sends, and what the client needs to know to judge the responses.

    Attributes:
        parse: Reads a 200. It raises if the response is incomplete or not from a node.
        key: The idempotency key or the ID that makes a write safe to retry. None for a read.
        sends_key: The key is an idempotency key, as opposed to an ID that the request has elsewhere.
        retention: The Idempotency-TTL.
        check: The Quorate-Limit header of a request to the endpoint for gateways.
        may_repeat: The caller chose the key, so an earlier call may have sent the same request.
        stores_rejection: False if a delayed attempt can still succeed after another one was rejected.
        is_urgent: The request is for work that has been admitted, so it must not wait behind new work.
        is_batchable: POST /counters/batch takes its route.
        stop: Once it is set, the request is not retried.
    """

    method: str
    path: str
    parse: Callable[[Response], T]
    body: str = ""
    name: str = ""
    key: str | None = None
    sends_key: bool = False
    retention: str | None = None
    check: str | None = None
    may_repeat: bool = False
    stores_rejection: bool = True
    is_urgent: bool = False
    is_batchable: bool = True
    stop: Signal[None] | None = None

    def headers(self, token: str | None) -> dict[str, str]:
        headers = {"Accept": "application/json"}
        if self.sends_key and self.key is not None:
            headers["Idempotency-Key"] = key_field(self.key)
        if self.retention is not None:
            headers["Idempotency-TTL"] = self.retention
        if self.check is not None:
            headers["Quorate-Limit"] = self.check
        if token and self.check is not None:
            # The endpoint for gateways ignores the standard header, which is the end user's.
            headers["Quorate-Token"] = token
        elif token:
            headers["Authorization"] = f"Bearer {token}"
        return headers

    def fits_batch(self) -> bool:
        return self.is_batchable and len(self.path) + len(self.body) + len(self.key or "") <= MAX_BATCHED_LENGTH

    def batched(self) -> str:
        """Returns the request as an element of a batch. The path is percent-encoded, so it needs no escaping."""
        key = f',"key":{json.dumps(self.key)}' if self.sends_key else ""
        retention = f',"retention":"{self.retention}"' if self.retention else ""
        return f'{{"method":"{self.method}","path":"{self.path}","body":{json.dumps(self.body)}{key}{retention}}}'


def from_json(parse: Callable[[Json], T]) -> Callable[[Response], T]:
    return lambda response: parse(response.json())
