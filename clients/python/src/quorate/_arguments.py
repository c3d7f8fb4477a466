"""Checks the arguments of calls, and encodes them for requests."""

from __future__ import annotations

import functools
import json
import operator
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from datetime import date, datetime, timedelta
from urllib.parse import quote, urlencode

Duration = float | timedelta
"""A number of seconds, or a `timedelta`."""

MAX_DIGITS = 30
"""The most digits that a node accepts in the amount of a hold or a commit."""


@dataclass(frozen=True, kw_only=True)
class Bounds:
    """The conditions of an add or a hold. A counter under a policy gets those of its plan, and needs none.

    Attributes:
        min: The lowest value allowed. A negative amount requires it.
        max: The highest value allowed.
        limit: Up to four limits per window or calendar period, such as "100/60s" or "1000/month".
        rate: A token bucket, such as "10/1s".
        burst: The size of that bucket. Defaults to the count of `rate`.
        zone: The IANA time zone of calendar limits. Defaults to UTC.
        anchor: The day of the month or of the week, or the time, at which calendar limits start.
        window: Resets the counter this long after its first write.
        expire: Deletes the counter once it has been idle for this long.
    """

    min: int | None = None
    max: int | None = None
    limit: str | Sequence[str] | None = None
    rate: str | None = None
    burst: int | None = None
    zone: str | None = None
    anchor: int | str | None = None
    window: Duration | None = None
    expire: Duration | None = None


@dataclass(frozen=True)
class Charge:
    """One counter's part of an all-or-nothing call."""

    name: str
    amount: int
    bounds: Bounds | None = None


@dataclass(frozen=True)
class Addition:
    """One counter's part of `add_many`, with the arguments of `add`."""

    name: str
    amount: int = 1
    bounds: Bounds | None = None
    key: str | None = None


def parameters_of(bounds: Bounds | None) -> dict[str, object]:
    """Returns the bounds as query parameters, which are also valid as the fields of a JSON body."""
    if bounds is None:
        return {}
    parameters: dict[str, object] = {}
    for field in fields(bounds):
        value = getattr(bounds, field.name)
        if value is None:
            continue
        if field.name in ("window", "expire"):
            parameters[field.name] = duration_text(value)
        elif field.name in ("min", "max", "burst"):
            parameters[field.name] = digits(value)
        else:
            parameters[field.name] = str(value) if isinstance(value, (str, int)) else list(value)
    return parameters


def body_of(charges: Sequence[Charge]) -> str:
    counters = [parameters_of(one.bounds) | {"name": one.name, "amount": digits(one.amount)} for one in charges]
    return json.dumps({"counters": counters})


def digits(amount: int) -> str:
    """Raises TypeError for a float, which may already have been rounded."""
    return f"{operator.index(amount):d}"


def seconds_in(duration: Duration) -> float:
    if isinstance(duration, timedelta):
        return duration.total_seconds()
    if not isinstance(duration, (int, float)):
        raise TypeError(f"a duration must be a number of seconds or a timedelta; got {duration!r}")
    return duration


def duration_text(duration: Duration) -> str:
    return f"{round(seconds_in(duration) * 1000)}ms"


def time_text(time: date | str) -> str:
    if isinstance(time, str):
        return time
    if not isinstance(time, date):
        raise TypeError(f"expected a datetime, a date or a string; got {time!r}")
    if isinstance(time, datetime) and time.utcoffset() is None:
        raise ValueError("a datetime must have a time zone")
    return time.isoformat()


def key_field(key: str) -> str:
    """Encodes a key as the other clients do, so that services in different languages can share it."""
    if key and key.isascii() and key.isprintable():
        # Without the quotes, HTTP would strip the spaces around the key, and the node would strip its own quotes.
        return '"' + key.replace("\\", "\\\\").replace('"', '\\"') + '"'
    if key == "" or re.search(r"[\x00-\x1f\x7f\ud800-\udfff]|^ | \Z", key):
        raise ValueError(f"a key can't be empty, contain control characters, or be padded non-ASCII text; got {key!r}")
    return key


def query_of(parameters: Mapping[str, object]) -> str:
    return urlencode({name: value for name, value in parameters.items() if value is not None}, doseq=True)


def path_of(*segments: str, **parameters: object) -> str:
    path = "".join(map(_segment, segments))
    query = parameters and query_of(parameters)
    return f"{path}?{query}" if query else path


@functools.lru_cache(maxsize=4_096)
def _segment(text: str) -> str:
    # A proxy would normalize these away, and send the request to another route.
    if text in ("", ".", ".."):
        raise ValueError('a name or an ID cannot be empty, "." or ".."')
    return "/" + quote(text, safe="")
