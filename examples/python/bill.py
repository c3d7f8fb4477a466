"""Bills each closed period once, into the table `invoices` of a SQLite database, and prints the new invoices as CSV.

An invoice has one row per period and plan. A negative amount is a refund that you owe.
The invoices and the job's position are stored in one transaction, so the job can be killed, repeated or started twice.
Exits with 0 if everything is billed, with 75 if it should run again later, and with 1 if it needs attention.
"""

import argparse
import csv
import os
import sqlite3
import sys
from collections import Counter, defaultdict
from dataclasses import replace
from datetime import datetime, timedelta, timezone
from decimal import ROUND_HALF_UP, Decimal, getcontext

from quorate import Quorate, QuorateError

# What paid for the usage: the plan's allowance, prepaid credits, or neither.
PARTS = ("included", "credited", "over")
# Numbers are stored as text, because usage can exceed 64 bits and money must not be a float.
INVOICES = """(
    name TEXT, plan TEXT, start TEXT, end TEXT, used TEXT, amount TEXT,
    unit TEXT, included TEXT, credited TEXT, over TEXT, PRIMARY KEY (name, plan, start, end)
)"""


def moment_of(text):
    """Parses an ISO 8601 time, or a date, which means midnight UTC."""
    is_date = len(text) == len("2030-01-01")
    moment = datetime.fromisoformat(f"{text}T00:00+00:00" if is_date else text.replace("Z", "+00:00"))
    if moment.tzinfo is None:
        raise ValueError("a time must have a UTC offset")
    return moment


def timestamp(text):
    """Converts a time or a date to UTC, in a format that sorts as text."""
    return moment_of(text).astimezone(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def price(text):
    """Returns a plan, and its price for each of PARTS. A single price leaves out credits, which are prepaid."""
    plan, amounts = text.split("=")
    prices = [Decimal(amount) for amount in amounts.split(",")]
    included, credited, over = prices if len(prices) > 1 else (prices[0], Decimal(0), prices[0])
    return plan, dict(zip(PARTS, (included, credited, over), strict=True))


def create_tables(database):
    with database:
        database.execute("BEGIN IMMEDIATE")
        database.execute("CREATE TABLE IF NOT EXISTS positions (prefix TEXT PRIMARY KEY, billed_through TEXT)")
        database.execute(f"CREATE TABLE IF NOT EXISTS invoices {INVOICES}")


def billable_rows(database, prefix, report):
    """Only the policy's billing unit has plans. The rows of other units repeat the same usage, for charts."""
    rows = [row for row in report if row.unit == "month" or row.plan]
    other_units = "SELECT 1 FROM invoices WHERE unit != 'month' AND instr(name, ?) = 1"
    if any(row.unit != "month" for row in rows) or database.execute(other_units, [prefix]).fetchone():
        return [row for row in rows if row.plan]
    # Nothing else bills these months, as after an import from version 1. Skipping them could lose money,
    # so they need a price.
    return [replace(row, plan=row.plan or "none") for row in rows]


def final_usage(rows):
    """Returns the usage of the periods that end before any unfinished one does, and whether those are all."""
    usage, unfinished = defaultdict(Counter), set()
    for row in rows:
        start, end = timestamp(row.start.isoformat()), timestamp(row.end.isoformat())
        # A fixed TTL can split a period into several rows.
        usage[row.name, row.plan, start, end, row.unit].update({part: getattr(row, part) for part in PARTS})
        if not row.final:
            unfinished.add(end)
    if not unfinished:
        return usage, True
    first = min(unfinished)
    return {period: parts for period, parts in usage.items() if period[3] < first}, False


def invoice(name, plan, start, end, unit, parts, prices):
    if plan not in prices:
        hint = " (0 if it is billed by the year), or its policy needs `bill: month`" if plan == "none" else ""
        sys.exit(f"nothing was billed: {name} needs --price {plan}=PRICE{hint}")
    exact = sum(parts[part] * prices[plan][part] for part in PARTS)
    # Adding 0 turns -0.00 into 0.00.
    amount = exact.quantize(Decimal("0.01"), ROUND_HALF_UP) + 0
    return name, plan, start, end, str(sum(parts.values())), str(amount), unit, *(str(parts[part]) for part in PARTS)


def had_unspent_credits(quorate, name, start, end):
    """Whether a grant that was live in the period had something left when the period or the grant ended."""
    grants = quorate.credits(name).grants
    later = [grant for grant in grants if grant.time and grant.time >= end]
    live = [grant for grant in grants if (grant.time or start) < end and (grant.expires or end) > start]
    if any(grant.left + grant.expired > 0 for grant in live):
        return True
    if not any(grant.used > 0 for grant in live):
        return False
    # What has been spent since, and not from a later grant, was still there.
    spent = sum(row.credited for row in quorate.usage(name) if row.plan and row.start >= end)
    return spent > sum(grant.used for grant in later)


def check_credits(quorate, usage, prices):
    """Credits never pay for included usage, so a price for it would charge a customer who has paid in advance."""
    for (name, plan, start, end, _), parts in usage.items():
        is_charged = parts["included"] * prices[plan]["included"] > 0
        if is_charged and had_unspent_credits(quorate, name, moment_of(start), moment_of(end)):
            sys.exit(
                f"nothing was billed: {name} had unspent credits in the period that ended at {end}, "
                f"but --price charges for what {plan} includes. "
                f"Pass {plan}=0,0,PRICE, and sell calls with a plan that has `limit: 0/month, overage: unlimited`"
            )


def bill(database, quorate, prefix, since, until, prices):
    """Returns the new invoices, and whether every period that ended by `until` is now billed."""
    with database:
        # Lock before reading the position, so that a second copy of the job can't bill the same range.
        database.execute("BEGIN IMMEDIATE")
        position = database.execute("SELECT billed_through FROM positions WHERE prefix = ?", [prefix]).fetchone()
        # Without either, the report goes back as far as the policy's history, and its warning says how far that is.
        since = max(position[0] if position else "", since)
        if since >= until:
            return [], True
        report = quorate.usage_report(prefix=prefix, ended=(since, until))
        if report.warning:
            print(f"warning: {report.warning}", file=sys.stderr)
        usage, is_complete = final_usage(billable_rows(database, prefix, report))
        invoices = [invoice(*period, parts, prices) for period, parts in sorted(usage.items())]
        check_credits(quorate, usage, prices)
        database.executemany("INSERT INTO invoices VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", invoices)
        through = until if is_complete else max((period[3] for period in usage), default=since)
        database.execute("REPLACE INTO positions VALUES (?, ?)", [prefix, through])
    return invoices, is_complete


def main():
    recently = (datetime.now(timezone.utc) - timedelta(minutes=5)).isoformat()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("database")
    parser.add_argument("prefix")
    prices = "per unit: one price for all usage that credits didn't pay for, or INCLUDED,CREDITED,OVER"
    parser.add_argument("--price", type=price, nargs="+", required=True, metavar="PLAN=PRICE", help=prices)
    parser.add_argument(
        "--since", type=timestamp, help="skip the periods that ended by then, even if they aren't billed"
    )
    parser.add_argument("--until", type=timestamp, default=recently, help="a time or a date; default: five minutes ago")
    parser.add_argument("--timeout", type=float, default=30, help="seconds to keep retrying the report")
    args = parser.parse_args()
    # The default of 28 digits would round large amounts.
    getcontext().prec = 100
    # A report of many customers can take a while to start.
    quorate = Quorate(timeout=args.timeout, attempt_timeout=120)
    # Invoices are as private as the usage that they come from. SQLite gives its journal the mode of the database.
    os.umask(0o077)
    try:
        database = sqlite3.connect(args.database, timeout=600, isolation_level=None)
        create_tables(database)
        invoices, is_complete = bill(database, quorate, args.prefix, args.since or "", args.until, dict(args.price))
    except (QuorateError, sqlite3.Error) as error:
        print(f"nothing was billed: {error}", file=sys.stderr)
        # Without a status, the call ran out of time.
        return os.EX_TEMPFAIL if isinstance(error, QuorateError) and error.status is None else 1
    csv.writer(sys.stdout, lineterminator="\n").writerows(invoices)
    if not is_complete:
        print("some periods still have holds, so they are not billed yet", file=sys.stderr)
    return 0 if is_complete else os.EX_TEMPFAIL


if __name__ == "__main__":
    sys.exit(main())
