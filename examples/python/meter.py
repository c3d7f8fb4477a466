"""Counts usage events per customer and month, and prints the totals.

Each event counts once, even if it is delivered twice or the job is run again within 24 hours.
"""

import argparse
import json
import sys
from datetime import datetime, timezone
from urllib.parse import quote

from quorate import Mismatch, NotCounted, Quorate, QuorateError


def parse(line):
    """Returns the counter, the amount and the idempotency key of an event."""
    event = json.loads(line)
    key, customer, time, units = event["id"], event["customer"], event["time"], event["units"]
    if not all(isinstance(text, str) and text for text in (key, customer, time)):
        raise ValueError("id, customer and time must be non-empty strings")
    if type(units) is not int or units < 0:
        raise ValueError("units must be a non-negative integer")
    # An ID may be unique only within its source, such as one queue.
    if "source" in event:
        key = json.dumps([event["source"], key], ensure_ascii=False, separators=(",", ":"))
    # Keys are scoped to a counter, so the month must come from the event and not from this machine's clock.
    moment = datetime.fromisoformat(time.replace("Z", "+00:00"))
    if moment.tzinfo is None:
        raise ValueError("time must have a UTC offset")
    # Percent-encoding makes any ID a valid key, even one with a line break.
    return f"usage:{customer}:{moment.astimezone(timezone.utc):%Y-%m}", units, quote(key, safe="")


def meter(quorate, lines):
    """Returns the number of events that were skipped."""
    counters, skipped = set(), 0
    for number, line in enumerate(lines, start=1):
        if not line.strip():
            continue
        try:
            counter, units, key = parse(line)
            quorate.add(counter, units, key=key)
            # With a message queue, acknowledge the message here.
            counters.add(counter)
        except (KeyError, TypeError, ValueError, OverflowError, Mismatch, NotCounted) as error:
            # 400 is an invalid name or ID, and 422 is an ID that was used with another amount. Any other
            # rejection, such as a missing token, is not the event's fault.
            if isinstance(error, QuorateError) and error.status not in (400, 422):
                raise
            print(f"skipped line {number}: {type(error).__name__}: {error}", file=sys.stderr)
            skipped += 1
    for counter in sorted(counters):
        print(counter, quorate.consistent_value(counter))
    return skipped


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file", help="one JSON event per line, or - for standard input")
    parser.add_argument("--timeout", type=float, default=30, help="seconds to keep retrying a request")
    args = parser.parse_args()
    try:
        with sys.stdin.buffer if args.file == "-" else open(args.file, "rb") as lines:
            return 1 if meter(Quorate(timeout=args.timeout), lines) else 0
    except (OSError, ValueError, QuorateError) as error:
        print(f"stopped: {error}\nIt is safe to run the job again with the same events.", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
