"""Bills each closed month once, into the table `invoices` of a SQLite database, and prints the new invoices as CSV.

The invoices and the job's position are stored in one transaction, so the job can be killed, repeated or started twice.
Exits with 0 if everything is billed, with 75 if it should run again later, and with 1 if it needs attention.
"""

import argparse
import csv
import os
import sqlite3
import sys
from collections import Counter
from datetime import datetime, timedelta, timezone
from decimal import ROUND_HALF_UP, Decimal

from quorate import Quorate, Rejected, Unknown

# Numbers are stored as text, because usage can exceed 64 bits and money must not be a float.
SCHEMA = """
CREATE TABLE IF NOT EXISTS positions (prefix TEXT PRIMARY KEY, billed_through TEXT);
CREATE TABLE IF NOT EXISTS invoices (
    name TEXT, plan TEXT, start TEXT, end TEXT, used TEXT, amount TEXT, PRIMARY KEY (name, start, end)
);
"""
EPOCH = "1970-01-01T00:00:00.000Z"


def timestamp(text):
    """Converts an ISO 8601 time to the report's format, which sorts as text."""
    moment = datetime.fromisoformat(text.replace("Z", "+00:00"))
    if moment.tzinfo is None:
        raise ValueError("a time must have a UTC offset")
    return moment.astimezone(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def price(text):
    plan, amount = text.split("=")
    return plan, Decimal(amount)


def final_usage(rows):
    """Returns the usage of the periods that end before any unfinished one does, and whether those are all."""
    usage, unfinished = Counter(), set()
    for row in rows:
        start, end = timestamp(row["start"]), timestamp(row["end"])
        # A period has several rows if its counter was set in the meantime.
        usage[row["name"], row["plan"] or "none", start, end] += int(row["used"])
        if not row["final"]:
            unfinished.add(end)
    if not unfinished:
        return usage, True
    first = min(unfinished)
    return {period: used for period, used in usage.items() if period[3] < first}, False


def bill(database, quorate, prefix, until, prices):
    """Returns the new invoices, and whether every period that ended by `until` is now billed."""
    with database:
        # Lock before reading the position, so that a second copy of the job can't bill the same range.
        database.execute("BEGIN IMMEDIATE")
        position = database.execute("SELECT billed_through FROM positions WHERE prefix = ?", [prefix]).fetchone()
        since = position[0] if position else EPOCH
        if since >= until:
            return [], True
        usage, is_complete = final_usage(quorate.usage_report(prefix=prefix, unit="month", ended=f"{since}..{until}"))
        invoices = []
        for (name, plan, start, end), used in sorted(usage.items()):
            if plan not in prices:
                sys.exit(f"nothing was billed: {name} needs --price {plan}=PRICE")
            amount = (used * prices[plan]).quantize(Decimal("0.01"), ROUND_HALF_UP)
            invoices.append((name, plan, start, end, str(used), str(amount)))
        database.executemany("INSERT INTO invoices VALUES (?, ?, ?, ?, ?, ?)", invoices)
        through = until if is_complete else max((end for *_, end in usage), default=since)
        database.execute("REPLACE INTO positions VALUES (?, ?)", [prefix, through])
    return invoices, is_complete


def main():
    recently = (datetime.now(timezone.utc) - timedelta(minutes=5)).isoformat()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("database")
    parser.add_argument("prefix")
    parser.add_argument("--price", type=price, nargs="+", required=True, metavar="PLAN=PRICE", help="per unit")
    parser.add_argument("--until", type=timestamp, default=recently, help="default: five minutes ago")
    parser.add_argument("--timeout", type=float, default=30, help="seconds to keep retrying the report")
    args = parser.parse_args()
    # A report of many customers can take a while to start.
    quorate = Quorate(timeout=args.timeout, attempt_timeout=120)
    try:
        database = sqlite3.connect(args.database, timeout=600, isolation_level=None)
        database.executescript(SCHEMA)
        invoices, is_complete = bill(database, quorate, args.prefix, args.until, dict(args.price))
    except (Rejected, Unknown, sqlite3.Error) as error:
        print(f"nothing was billed: {error}", file=sys.stderr)
        return os.EX_TEMPFAIL if isinstance(error, Unknown) else 1
    csv.writer(sys.stdout, lineterminator="\n").writerows(invoices)
    if not is_complete:
        print("some periods still have holds, so they are not billed yet", file=sys.stderr)
    return 0 if is_complete else os.EX_TEMPFAIL


if __name__ == "__main__":
    sys.exit(main())
