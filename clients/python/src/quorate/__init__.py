"""The Python client for Quorate, a replicated database of exact counters.

    from quorate import Bounds, Quorate

    quorate = Quorate(["http://127.0.0.1:7777", "http://127.0.0.1:7778", "http://127.0.0.1:7779"])
    quorate.add("calls:alice", 1, Bounds(limit="100/1m"))

Use `Quorate` with threads, and `AsyncQuorate` with asyncio. `quorate.asgi` has a middleware.
"""

from ._arguments import Bounds, Charge
from ._client import AsyncQuorate, Quorate
from ._errors import HoldEnded, Mismatch, NotCounted, OverLimit, QuorateError, Unknown
from ._jobs import FailedCommit, Job
from ._results import Added, Credits, Grant, GrantChange, Hold, Limit, Plan, Quota, Usage

__all__ = [
    "Added",
    "AsyncQuorate",
    "Bounds",
    "Charge",
    "Credits",
    "FailedCommit",
    "Grant",
    "GrantChange",
    "Hold",
    "HoldEnded",
    "Job",
    "Limit",
    "Mismatch",
    "NotCounted",
    "OverLimit",
    "Plan",
    "Quorate",
    "QuorateError",
    "Quota",
    "Unknown",
    "Usage",
]
