"""Sends writes that take an idempotency key. A generated key lives only as long as it may be retried."""

from __future__ import annotations

import math
import re
import time
import uuid
from datetime import datetime, timezone
from os import urandom
from typing import TypeVar

from ._arguments import key_field
from ._cluster import Cluster
from ._errors import NotCounted, Unknown
from ._outcomes import undecided
from ._request import Request

T = TypeVar("T")

MIN_RETENTION, MAX_RETENTION = 120, 86_400
"""In seconds. Every cluster allows the first, and none more than the second."""
MARGIN_SECONDS = 30
"""No attempt starts this close to the end of its key's retention, because it may be slow, and clocks differ."""

_GENERATED = re.compile(r"quorate-until-([0-9]{1,11})-")


def new_id() -> str:
    return str(uuid.uuid4())


class Keys:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        needed = cluster.settings.timeout + 2 * MARGIN_SECONDS
        self._retention = math.ceil(min(max(MIN_RETENTION, needed), MAX_RETENTION))

    async def send(self, request: Request[T], key: str | None) -> T:
        """Fills in the request's key, which is the caller's or else a new one."""
        request.sends_key = True
        if key is None:
            return await self._cluster.outlast_contention(lambda left: self._with_new_key(request, left))
        key_field(key)
        request.key, request.may_repeat = key, True
        generated = _GENERATED.match(key)
        if generated is None:
            return await self._cluster.send(request)
        return await self._until(request, int(generated[1]), self._cluster.settings.timeout)

    async def _with_new_key(self, request: Request[T], timeout: float) -> T:
        retention = self._retention
        expiry = int(time.time()) + retention
        request.key, request.retention = f"quorate-until-{expiry}-{urandom(16).hex()}", f"{retention}s"
        try:
            return await self._until(request, expiry, timeout)
        except NotCounted as error:
            if "maxRetention" not in error._problem or retention == MIN_RETENTION:
                raise
        self._retention = MIN_RETENTION  # The cluster has a short --key-retention.
        return await self._with_new_key(request, timeout)

    async def _until(self, request: Request[T], expiry: int, timeout: float) -> T:
        last = expiry - MARGIN_SECONDS
        left = last - time.time()
        try:
            if left <= 0:
                reason = "the cluster may have forgotten this generated key, so a repeat could count twice"
                raise undecided(request, True, "key-too-old", reason)
            return await self._cluster.send(request, min(timeout, left))
        except Unknown as error:
            error.repeat_by = datetime.fromtimestamp(last, timezone.utc)
            raise
