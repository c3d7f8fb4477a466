"""Holds, which reserve an amount before its final cost is known, and the checks of incoming requests."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TypeVar

from ._arguments import Bounds, Charge, Duration, body_of, digits, duration_text, parameters_of, path_of, query_of
from ._cluster import Cluster
from ._errors import HoldEnded, NotCounted, QuorateError, Unknown
from ._http import Response
from ._keys import new_id
from ._outcomes import rate_limit_headers
from ._request import Request, from_json
from ._results import Hold, hold_of

T = TypeVar("T")

MAX_CHECK_SECONDS = 60
"""A node remembers the ID of a check for two minutes, so a later retry could count it again."""


def hold_request(method: str, name: str, hold_id: str, *action: str, body: str = "", **query: object) -> Request[Hold]:
    """Returns a request for a hold that may already exist."""
    path = path_of("counter", name, "holds", hold_id, *action, **query)
    return Request(method, path, from_json(hold_of), body, name=name, key=hold_id, may_repeat=True, is_urgent=True)


def placement(charge: Charge, hold_id: str, ttl: Duration, parse: Callable[[Response], T]) -> Request[T]:
    path = path_of("counter", charge.name, "holds", hold_id, ttl=duration_text(ttl), **parameters_of(charge.bounds))
    body = digits(charge.amount)
    return Request("PUT", path, parse, body, name=charge.name, key=hold_id, stores_rejection=False)


def placement_of_all(charges: Sequence[Charge], hold_id: str, ttl: Duration) -> Request[list[Hold]]:
    for charge in charges:
        path_of(charge.name, hold_id)  # Otherwise the holds could be placed, but never committed.
    path = path_of("counters", all="", hold=hold_id, ttl=duration_text(ttl))
    parse = from_json(lambda body: [hold_of(one) for one in body["counters"]])
    return Request("POST", path, parse, body_of(charges), key=hold_id)


def check(charge: Charge, check_id: str, *, holds: bool) -> Request[dict[str, str]]:
    """Returns a request to the endpoint for gateways, which places a hold for 60 seconds or charges at once.

    Unlike an add, it also rejects in soft mode, and never admits a request that has no policy and no limit.
    """
    # All requests without a customer would otherwise be admitted as the same one.
    if re.search("[:/=]None($|[:/])|^[^:]*:$", charge.name):
        raise ValueError(f"the name {charge.name!r} was built from a missing value")
    options = parameters_of(charge.bounds) | {"cost": digits(charge.amount), "hold" if holds else "request": check_id}
    options["report"] = "false"
    request = Request("POST", path_of("gateway", charge.name), admission, name=charge.name, key=check_id)
    request.check, request.stores_rejection, request.is_batchable = query_of(options), not holds, False
    return request


def admission(response: Response) -> dict[str, str]:
    """Returns the RateLimit headers of a 200."""
    int(response.json()["value"])  # Any other body was cut off, or isn't from a node.
    return rate_limit_headers(response)


async def place(cluster: Cluster, request: Request[T], timeout: float | None = None) -> T:
    """The rejection of a single hold isn't stored, so only a void keeps a delayed attempt from placing it."""
    try:
        return await cluster.send(request, timeout)
    except Unknown as error:
        rejection = error.__cause__
        if not isinstance(rejection, NotCounted):
            raise
        try:
            await cluster.send(hold_request("DELETE", request.name, error.key))
        except HoldEnded:
            raise
        except QuorateError:
            raise error from None
        raise rejection from None


class Holds:
    _cluster: Cluster

    async def enforce(self, name: str, cost: int = 1, bounds: Bounds | None = None) -> dict[str, str]:
        """Charges one incoming request to a customer's plan, and returns the RateLimit headers for its response.

        Unlike `add`, which reports work that is done, it also rejects under a policy in soft mode, and fails for a name
        that has neither a policy nor a limit. A cost of 0 is free, but is rejected if nothing remains.

        Raises:
            OverLimit: The request must be rejected. The code is `quota-exceeded`, `rate-limited`, `blocked`, `no-plan`
                or `uncountable`.
            QuorateError: The request couldn't be checked. To fail open, admit it only if `outage` is true.
        """
        request = check(Charge(name, cost, bounds), new_id(), holds=False)
        return await self._cluster.send(request, min(self._cluster.settings.timeout, MAX_CHECK_SECONDS))

    async def hold(
        self, name: str, amount: int, bounds: Bounds | None = None, *, id: str | None = None, ttl: Duration = 60
    ) -> Hold:
        """Reserves an amount until any process commits or voids it, or until `ttl` has passed.

        To bill work that runs in this process, use `holding` instead. An ID is admitted only once, and is random by
        default.

        Raises:
            OverLimit: The amount doesn't fit.
            HoldEnded: The ID belongs to a hold that has ended.
            Contention: Other requests were in the way.
            Unknown: The hold may be placed. Repeat the call with the error's `key` as its ID, or void that. If this
                client's repeat is rejected, it voids the ID, so that a delayed attempt can't place the hold after all.
        """
        charge = Charge(name, amount, bounds)
        return await self._place(lambda hold_id: placement(charge, hold_id, ttl, from_json(hold_of)), id)

    async def hold_all(self, charges: Sequence[Charge], *, id: str | None = None, ttl: Duration = 60) -> list[Hold]:
        """Like `hold`, for up to 16 counters, all or nothing. Commit or void each hold by itself."""
        charges = tuple(charges)
        return await self._place(lambda hold_id: placement_of_all(charges, hold_id, ttl), id)

    async def _place(self, request_for: Callable[[str], Request[T]], hold_id: str | None) -> T:
        cluster = self._cluster
        if hold_id is not None:
            return await place(cluster, replace(request_for(hold_id), may_repeat=True))
        return await cluster.outlast_contention(lambda left: place(cluster, request_for(new_id()), left))

    async def commit(self, name: str, id: str, amount: int | None = None, *, force: bool = False) -> Hold:
        """Counts `amount`, by default the whole hold, and releases the hold. It is safe to repeat.

        Args:
            force: Counts the amount even if it exceeds both the hold and the limits, or the hold has expired. Use it
                for work that is already done. Without it, such a commit raises `OverLimit` and counts nothing.
        """
        body = "" if amount is None else digits(amount)
        request = hold_request("POST", name, id, "commit", body=body, force="" if force else None)
        return await self._cluster.send(request)

    async def void(self, name: str, id: str) -> Hold:
        """Releases a hold without counting it. It is safe to repeat, and raises `HoldEnded` after a commit."""
        return await self._cluster.send(hold_request("DELETE", name, id))

    async def extend(self, name: str, id: str, ttl: Duration = 60) -> Hold:
        """Moves a live hold's expiry to `ttl` from now, if that is later. Raises `HoldEnded` if it isn't live."""
        request = hold_request("POST", name, id, "extend", ttl=duration_text(ttl))
        return await self._cluster.send(replace(request, stores_rejection=False))
