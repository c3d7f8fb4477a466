"""The methods of both clients. Each runs on the client's event loop."""

from __future__ import annotations

import hashlib
import json
import re
import uuid
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import date
from typing import Any, TypeVar

import httpx

from ._arguments import (
    Bounds,
    Charge,
    Duration,
    digits,
    duration_text,
    key_header,
    parameters_of,
    path_of,
    query_of,
    time_text,
)
from ._cluster import Cluster, Request, rate_limit_headers
from ._errors import HoldEnded, NotCounted, QuorateError, Unknown
from ._results import (
    Added,
    Credits,
    GrantChange,
    Hold,
    Json,
    Plan,
    Quota,
    Usage,
    added_of,
    grant_change_of,
    grant_of,
    hold_of,
    plan_of,
    quota_of,
    usage_of,
)

T = TypeVar("T")

MAX_CHECK_SECONDS = 60
"""A node remembers the ID of a check for two minutes, so a later retry could count it again."""


def new_id() -> str:
    return str(uuid.uuid4())


def _json(parse: Callable[[Json], T]) -> Callable[[httpx.Response], T]:
    return lambda response: parse(response.json())


def _body_of(charges: Sequence[Charge]) -> str:
    counters = [parameters_of(one.bounds) | {"name": one.name, "amount": digits(one.amount)} for one in charges]
    return json.dumps({"counters": counters})


def hold_request(method: str, name: str, hold_id: str, *action: str, body: str = "", **query: object) -> Request[Hold]:
    """Returns a request for a hold that may already exist."""
    path = path_of("counter", name, "holds", hold_id, *action, **query)
    return Request(method, path, _json(hold_of), body, name=name, key=hold_id, may_repeat=True, is_urgent=True)


def placement(charge: Charge, hold_id: str, ttl: Duration, parse: Callable[[httpx.Response], T]) -> Request[T]:
    path = path_of("counter", charge.name, "holds", hold_id, ttl=duration_text(ttl), **parameters_of(charge.bounds))
    body = digits(charge.amount)
    return Request("PUT", path, parse, body, name=charge.name, key=hold_id, stores_rejection=False)


def placement_of_all(charges: Sequence[Charge], hold_id: str, ttl: Duration) -> Request[list[Hold]]:
    for charge in charges:
        path_of(charge.name, hold_id)  # Otherwise the holds could be placed, but never committed.
    path = path_of("counters", all="", hold=hold_id, ttl=duration_text(ttl))
    parse = _json(lambda body: [hold_of(one) for one in body["counters"]])
    return Request("POST", path, parse, _body_of(charges), key=hold_id)


def check(charge: Charge, check_id: str, *, holds: bool) -> Request[dict[str, str]]:
    """Returns a request to the endpoint for gateways, which places a hold for 60 seconds or charges at once.

    Unlike an add, it also rejects in soft mode, and never admits a request that has no policy and no limit.
    """
    # All requests without a customer would otherwise be admitted as the same one.
    if re.search("[:/=]None($|[:/])|^[^:]*:$", charge.name):
        raise ValueError(f"the name {charge.name!r} was built from a missing value")
    options = parameters_of(charge.bounds) | {"cost": digits(charge.amount), "hold" if holds else "request": check_id}
    path, headers = path_of("gateway", charge.name), {"Quorate-Limit": query_of(options)}
    return Request("POST", path, admission, "", headers, name=charge.name, key=check_id, stores_rejection=not holds)


def admission(response: httpx.Response) -> dict[str, str]:
    """Returns the RateLimit headers of a 200."""
    int(response.json()["value"])  # Any other body was cut off, or isn't from a node.
    return rate_limit_headers(response)


async def place(cluster: Cluster, request: Request[T]) -> T:
    """Places one hold. Its rejection isn't stored, so only a void keeps a delayed attempt from placing it after all."""
    try:
        return await cluster.send(request)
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


def _verified_rows(response: httpx.Response) -> list[Usage]:
    *lines, last = response.content.removesuffix(b"\n").split(b"\n")
    digest = hashlib.sha256(b"".join(line + b"\n" for line in lines)).hexdigest()
    trailer = json.loads(last)
    if (trailer["rows"], trailer["sha256"]) != (len(lines), digest):
        raise ValueError("the report is incomplete")
    return [usage_of(json.loads(line)) for line in lines]


class Operations:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    async def _read(self, path: str, parse: Callable[[Json], T]) -> T:
        return await self._cluster.send(Request("GET", path, _json(parse)))

    async def _write(self, request: Request[T], key: str | None) -> T:
        actual = new_id() if key is None else key
        keyed = replace(request, headers=key_header(actual), key=actual, may_repeat=key is not None)
        return await self._cluster.send(keyed)

    async def add(self, name: str, amount: int = 1, bounds: Bounds | None = None, *, key: str | None = None) -> Added:
        """Adds to a counter, if the amount fits `bounds` and the counter's plan.

        Args:
            key: Up to 255 bytes that identify the event, such as an order's ID. For 24 hours, every call with this key
                gets the first result, even if that was a rejection. By default, only this call's retries share a key.

        Raises:
            OverLimit: The amount doesn't fit.
            NotCounted: The request was invalid, or never reached a working cluster.
            Mismatch: The key was used with another amount.
            Unknown: The amount may be counted. Repeat the call with the error's `key`.
        """
        path = path_of("counter", name, **parameters_of(bounds))
        return await self._write(Request("POST", path, _json(added_of), digits(amount), name=name), key)

    async def add_all(self, charges: Sequence[Charge], *, key: str | None = None) -> list[Added]:
        """Adds to up to 16 counters, all or nothing. The key and the errors are those of `add`."""
        parse = _json(lambda body: [added_of(one) for one in body["counters"]])
        return await self._write(Request("POST", "/counters?all", parse, _body_of(charges)), key)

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

    async def value(self, name: str) -> int:
        """Returns one node's copy of a counter, or 0. It is fast and needs no majority, but may be stale."""
        return await self._read(path_of("counter", name, "value"), lambda body: int(body["value"]))

    async def consistent_value(self, name: str) -> int:
        """Returns a counter's value, or 0. It includes every write that succeeded before the call."""
        return await self._read(path_of("counter", name, "consistent_value"), lambda body: int(body["value"]))

    async def quota(self, name: str, bounds: Bounds | None = None) -> Quota:
        """Returns what an add with the same bounds could count now, without spending anything."""
        return await self._read(path_of("counter", name, "quota", **parameters_of(bounds)), quota_of)

    async def hold(
        self, name: str, amount: int, bounds: Bounds | None = None, *, id: str | None = None, ttl: Duration = 60
    ) -> Hold:
        """Reserves an amount until any process commits or voids it, or until `ttl` has passed.

        To bill work that runs in this process, use `holding` instead. An ID is admitted only once, and is random by
        default.

        Raises:
            OverLimit: The amount doesn't fit.
            HoldEnded: The ID belongs to a hold that has ended.
            Unknown: The hold may be placed. Repeat the call with the error's `key` as its ID, or void that. If
                the repeat is rejected, void it too, because a delayed attempt of this call could still place it.
        """
        request = placement(Charge(name, amount, bounds), new_id() if id is None else id, ttl, _json(hold_of))
        return await place(self._cluster, replace(request, may_repeat=id is not None))

    async def hold_all(self, charges: Sequence[Charge], *, id: str | None = None, ttl: Duration = 60) -> list[Hold]:
        """Like `hold`, for up to 16 counters, all or nothing. Commit or void each hold by itself."""
        request = placement_of_all(charges, new_id() if id is None else id, ttl)
        return await self._cluster.send(replace(request, may_repeat=id is not None))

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

    async def plan(self, name: str) -> Plan:
        """Returns a customer's plan, subscription and overrides."""
        return await self._read(path_of("counter", name, "plan"), plan_of)

    async def set_plan(self, /, name: str, plan: str, *, key: str | None = None, **fields: object) -> Plan:
        """Replaces a customer's whole subscription.

        Args:
            fields: Those of /counter/NAME/plan in docs/reference.md, such as `limit`, `anchor`, `until`, `then`,
                `revision` and `note`. A time can be a datetime or a date. None removes an `anchor` or a `zone`.

        Raises:
            NotCounted: With the code `plan-superseded`, the stored subscription has a higher `revision`.
        """
        kept = {field: value for field, value in fields.items() if value is not None or field in ("anchor", "zone")}
        return await self._assign("PUT", path_of("counter", name, "plan"), {"plan": plan, **kept}, key)

    async def clear_plan(self, name: str, *, revision: int | None = None, key: str | None = None) -> Plan:
        """Removes a customer's subscription, so that the policy's default plan applies."""
        return await self._assign("DELETE", path_of("counter", name, "plan", revision=revision), None, key)

    async def set_override(
        self,
        name: str,
        id: str,
        *,
        raise_: Mapping[str, object] | None = None,
        cap: Mapping[str, object] | None = None,
        blocked: bool = False,
        until: date | str | None = None,
        note: str | None = None,
        key: str | None = None,
    ) -> Plan:
        """Raises or caps a customer's limits, or blocks the customer, on top of the plan.

        Args:
            raise_: Sizes such as {"rate": "500/1s"}, which `cap` takes too. A raise requires `until`.
            until: When the override ends: a time, or "period-end".
        """
        fields = {"raise": raise_, "cap": cap, "blocked": blocked or None, "until": until, "note": note}
        body = {field: value for field, value in fields.items() if value is not None}
        return await self._assign("PUT", path_of("counter", name, "overrides", id), body, key)

    async def end_override(self, name: str, id: str, *, note: str | None = None, key: str | None = None) -> Plan:
        """Ends an override, if the customer has one with this ID."""
        return await self._assign("DELETE", path_of("counter", name, "overrides", id, note=note), None, key)

    async def _assign(self, method: str, path: str, fields: Mapping[str, object] | None, key: str | None) -> Plan:
        body = "" if fields is None else json.dumps(fields, default=time_text, allow_nan=False)
        # The key keeps a delayed attempt from undoing a later change.
        return await self._write(Request(method, path, _json(plan_of), body), key)

    async def activity(self, name: str) -> list[Json]:
        """Returns the changes to a customer's subscription, overrides and credits, newest first.

        Each has the fields of GET /counter/NAME/activity in docs/reference.md.
        """
        return [change for page in await self._pages(name, "activity") for change in page["activity"]]

    async def grant_credits(
        self, name: str, id: str, amount: int, *, expires: date | str | None = None, note: str | None = None
    ) -> GrantChange:
        """Grants credits once per ID, such as a payment's. It is safe to repeat.

        Args:
            expires: A time, or "period-end". By default, the credits never expire.

        Raises:
            Mismatch: The ID belongs to a grant of another amount.
        """
        path = path_of("counter", name, "credits", id, expires=expires and time_text(expires), note=note)
        request = Request("PUT", path, _json(grant_change_of), digits(amount), key=id, may_repeat=True)
        return await self._cluster.send(replace(request, stores_rejection=False))

    async def revoke_credits(
        self, name: str, id: str, amount: int | None = None, *, note: str | None = None
    ) -> GrantChange:
        """Takes back what is left of a grant, or `amount` of it in total. It is safe to repeat, and may come first."""
        path = path_of("counter", name, "credits", id, amount=None if amount is None else digits(amount), note=note)
        return await self._cluster.send(Request("DELETE", path, _json(grant_change_of), key=id, may_repeat=True))

    async def credits(self, name: str) -> Credits:
        """Returns the credits that a customer has left, and where those of each grant went."""
        pages = await self._pages(name, "credits")
        return Credits(int(pages[-1]["left"]), tuple(grant_of(one) for page in pages for one in page["grants"]))

    async def _pages(self, name: str, route: str) -> list[Json]:
        pages: list[Json] = []
        after: Any = None
        while True:
            page, after = await self._read(path_of("counter", name, route, after=after), lambda one: (one, one["next"]))
            pages.append(page)
            if after is None:
                return pages

    async def usage(self, name: str) -> list[Usage]:
        """Returns a row for each period and plan in a customer's history."""
        path = path_of("counter", name, "usage")
        return await self._read(path, lambda body: [usage_of({**row, "name": name}) for row in body["periods"]])

    async def usage_report(
        self,
        *,
        prefix: str | None = None,
        unit: str | None = None,
        at: date | str | None = None,
        ended: tuple[date | str, date | str] | None = None,
    ) -> list[Usage]:
        """Returns the usage of all customers whose names start with `prefix`, from one snapshot.

        The whole report must arrive within the client's `attempt_timeout`, so raise that for many customers.

        Args:
            unit: Only periods of this calendar unit, such as "month".
            at: The periods that contain this time. The default is now.
            ended: Instead of `at`, the periods that ended after the first time, and by the second. Bill with this.
                If the first is "", the report goes back as far as the policy's history.
        """
        periods = {"unit": unit, "at": at and time_text(at), "ended": ended and "..".join(map(time_text, ended))}
        path = path_of("usage", prefix=prefix, format="ndjson", trailer="", **periods)
        return await self._cluster.send(Request("GET", path, _verified_rows))
