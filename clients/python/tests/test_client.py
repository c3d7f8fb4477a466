"""What is specific to this client. spec/client/python-and-go.test.ts runs it against three nodes with examples/policies.yaml.

The rules that all clients share are tested in spec/client/scenarios.
"""

import asyncio
import http.client
import json
import logging
import multiprocessing
import os
import pickle
import subprocess
import sys
import threading
import time
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from datetime import datetime, timedelta, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock
from urllib.parse import urlsplit

import httpx

from quorate import (
    AsyncQuorate,
    Bounds,
    Charge,
    HoldEnded,
    Mismatch,
    NotCounted,
    OverLimit,
    Quorate,
    Unknown,
)
from quorate._loop import current_loop
from quorate.asgi import QuorateMiddleware

NODES = os.environ["QUORATE_NODES"].split(",")
DEAD = "http://127.0.0.1:1"
PATIENCE = 60
FAR = datetime(2999, 1, 1, tzinfo=timezone.utc)
UNAVAILABLE = 503, {"Quorate-Error": "unavailable"}, b""
UNAUTHORIZED = 401, {"Quorate-Error": "token-needed", "Counter-Outcome": "unknown"}, b""

# The client must ignore these.
os.environ.update(http_proxy=DEAD, HTTP_PROXY=DEAD, no_proxy="")
logging.getLogger("quorate").addHandler(logging.NullHandler())
quorate = Quorate(timeout=PATIENCE, attempt_timeout=PATIENCE)


def send(method, path, body, headers):
    """Returns a node's first definite response."""
    while True:
        with closing(http.client.HTTPConnection(urlsplit(NODES[0]).netloc, timeout=PATIENCE)) as connection:
            connection.request(method, path, body, dict(headers))
            response = connection.getresponse()
            if response.status < 500:
                return response.status, dict(response.headers), response.read()


def lost(forward):
    forward()


class Proxy(BaseHTTPRequestHandler):
    """Passes each request to the server's `rule`, which returns a response, or None to close the connection."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        request = self.command, self.path, body, self.headers.items()
        self.server.ports.append(self.client_address[1])
        response = self.server.rule(f"{self.command} {self.path}", lambda: send(*request))
        if response is None:
            self.close_connection = True
            return
        status, headers, body = response
        self.send_response_only(status)
        for name, value in {**headers, "Content-Length": len(body)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_PUT = do_DELETE = do_GET


class Case(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.name = f"{uuid.uuid4()} ü/?#%+"

    def through(self, rule, kind=Quorate, timeout=PATIENCE, attempt_timeout=PATIENCE, **options):
        """Returns a client whose only node is a proxy."""
        self.proxy = ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
        self.proxy.rule, self.proxy.ports, self.proxy.handle_error = rule, [], lambda *_: None
        threading.Thread(target=self.proxy.serve_forever, args=[0.01], daemon=True).start()
        self.addCleanup(self.proxy.server_close)
        self.addCleanup(self.proxy.shutdown)
        url = f"http://127.0.0.1:{self.proxy.server_port}"
        return kind([url], timeout=timeout, attempt_timeout=attempt_timeout, **options)

    def scripted(self, *rules):
        """Each rule takes the function that forwards a request. Later requests are just forwarded."""
        remaining = list(rules)
        return self.through(lambda _, forward: remaining.pop(0)(forward) if remaining else forward())

    def pausing(self, word, **options):
        """Returns an async client, an event for the arrival of a request with `word`, and one that lets it pass."""
        arrived, released = threading.Event(), threading.Event()
        self.addCleanup(released.set)

        def rule(request, forward):
            if word in request:
                arrived.set()
                assert released.wait(PATIENCE)
            return forward()

        return self.through(rule, AsyncQuorate, **options), arrived, released

    def state(self, name=None):
        """The counter's value, and what is held."""
        quota = quorate.quota(name or self.name, Bounds(max=10**29))
        return quota.value, quota.held


class Calls(Case):
    def test_threads_that_share_a_client_are_admitted_exactly_up_to_the_limit(self):
        def call(_):
            try:
                return quorate.enforce(self.name, 1, Bounds(limit="25/1d"))["RateLimit"].split(";")[1]
            except OverLimit as error:
                return sorted(error.headers)

        with ThreadPoolExecutor(16) as threads:
            results = list(threads.map(call, range(40)))
        rejection = ["RateLimit", "RateLimit-Policy", "Retry-After", "X-Should-Retry"]
        self.assertCountEqual(results, [f"r={left}" for left in range(25)] + [rejection] * 15)

    def test_an_add_reports_its_limits_and_both_reads_see_it(self):
        bounds = Bounds(limit=["10/1h", "99/month"], zone="Europe/Berlin", anchor=15, expire=timedelta(days=1))
        client = self.scripted()
        added = client.add(self.name, 4, bounds)
        self.assertEqual((added.value, added.remaining, added.limits[0].resets_in), (4, 6, 3600))
        self.assertEqual((client.value(self.name), client.consistent_value(self.name)), (4, 4))

    def test_several_counters_are_charged_all_or_nothing(self):
        first, second = Charge(self.name, 5, Bounds(limit="9/1h", expire=60)), Charge(f"{self.name}2", 5, Bounds(max=7))
        self.assertEqual([added.value for added in quorate.add_all([first, second])], [5, 5])
        with self.assertRaises(OverLimit) as raised:
            quorate.hold_all([Charge(first.name, 1), second])
        self.assertEqual((raised.exception.counter, self.state()), (second.name, (5, 0)))
        holds = quorate.hold_all([Charge(first.name, 1), Charge(second.name, 2)], id="cart 7+/ü")
        self.assertEqual([quorate.commit(hold.name, hold.id).value for hold in holds], [6, 7])

    def test_a_hold_is_committed_beyond_its_bounds_only_with_force(self):
        hold = quorate.hold(self.name, 5, Bounds(max=6), ttl=600)
        self.assertGreater(quorate.extend(self.name, hold.id, timedelta(hours=1)).expires_at, hold.expires_at)
        self.assertRaises(OverLimit, quorate.commit, self.name, hold.id, 7)
        self.assertEqual(quorate.commit(self.name, hold.id, 7, force=True).value, 7)
        self.assertRaises(Mismatch, quorate.commit, self.name, hold.id, 8)
        with self.assertRaises(HoldEnded) as raised:
            quorate.void(self.name, hold.id)
        self.assertEqual(pickle.loads(pickle.dumps(raised.exception)).hold_status, "committed")

    def test_subscriptions_apply_in_the_order_of_their_revisions_and_overrides_on_top(self):
        name = f"api:{self.name}"
        quorate.set_plan(name, "pro", revision=2, until=None)
        quorate.set_override(name, "fraud", blocked=True, until=FAR + timedelta(microseconds=123456))
        self.assertRaisesRegex(OverLimit, "^blocked", quorate.add, name)
        self.assertRaisesRegex(OverLimit, "^blocked", quorate.enforce, name)
        self.assertRaisesRegex(NotCounted, "^plan-superseded", self.scripted(lost).set_plan, name, "free", revision=1)
        quorate.end_override(name, "fraud", note="cleared")
        self.assertEqual(quorate.add(name).value, 1)
        self.assertEqual([change["note"] for change in quorate.activity(name)], ["cleared", None, None])
        self.assertEqual(quorate.plan(name).assignment, {"plan": "pro", "revision": 2})
        self.assertEqual(len(quorate.set_override(name, "a", raise_={"rate": "500/1s"}, until=FAR).overrides), 1)
        self.assertEqual(quorate.clear_plan(name, revision=3).plan, "free")

    def test_credits_and_usage_are_exact_at_any_size(self):
        name, amount = f"api:{self.name}", 10**25 + 1
        quorate.set_plan(name, "prepaid")
        quorate.revoke_credits(name, "refunded first")
        for _ in range(2):
            quorate.grant_credits(name, self.name, amount, expires=FAR)
        with quorate.holding(name, amount) as job:
            job.report(amount - 3)
        [grant] = [one for one in quorate.credits(name).grants if one.id == self.name]
        self.assertEqual((grant.used, grant.left, grant.expires), (amount - 3, 3, FAR))
        self.assertEqual((quorate.quota(name).remaining, job.values), (3, {name: amount - 3}))
        for rows in quorate.usage(name), quorate.usage_report(prefix=name, unit="month"):
            self.assertEqual([(row.name, row.credited) for row in rows], [(name, amount - 3)])
        self.assertEqual(quorate.revoke_credits(name, self.name, 2).revoked, 2)

    def test_a_rejection_is_unknown_unless_it_covers_the_unanswered_attempt(self):
        plaintext = 400, {"Quorate-Error": "tls-required", "Counter-Outcome": "not-counted"}, b""
        for first in None, (520, {"Quorate-Error": "outcome-unknown"}, b""), (499, {}, b""), (200, {}, b"<html>"):
            for second in UNAUTHORIZED, plaintext:
                self.assertRaises(Unknown, self.scripted(lambda _: first, lambda _: second).add, self.name)
        with self.assertRaises(Unknown):
            self.scripted(lost).grant_credits(f"api:{self.name}", "a", 1, expires="2001-01-01")
        self.assertRaises(NotCounted, self.scripted(lambda _: UNAVAILABLE, lambda _: UNAUTHORIZED).add, self.name)
        self.assertRaises(NotCounted, quorate.add, self.name, key="c" * 256)

    def test_a_rejected_hold_stays_unknown_if_its_void_fails(self):
        client = self.scripted(lambda _: None, lambda forward: forward(), lambda _: UNAUTHORIZED)
        self.assertRaises(Unknown, client.hold, self.name, 2, Bounds(max=1))

    def test_a_void_settles_an_unknown_hold_whose_repeat_is_rejected(self):
        delayed, bounds = [], Bounds(max=10)
        other = quorate.hold(self.name, 10, bounds)
        with self.assertRaises(Unknown) as raised:
            self.scripted(delayed.append, lambda _: UNAUTHORIZED).hold(self.name, 10, bounds)
        self.assertRaises(OverLimit, quorate.hold, self.name, 10, bounds, id=raised.exception.key)
        for hold_id in raised.exception.key, other.id:
            quorate.void(self.name, hold_id)
        self.assertEqual((delayed[0]()[0], self.state()), (409, (0, 0)))

    def test_a_retry_waits_for_an_overloaded_node(self):
        overloaded = 503, {**UNAVAILABLE[1], "Quorate-Overloaded": "true", "Retry-After": "1"}, b""
        start = time.monotonic()
        self.scripted(lambda _: overloaded).add(self.name)
        self.assertGreaterEqual(time.monotonic() - start, 1)

    def test_an_attempt_ends_even_if_its_response_keeps_trickling_in(self):
        def trickle(handler):
            handler.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 99999\r\n\r\n")
            while True:
                handler.wfile.write(b" ")
                time.sleep(0.01)

        with mock.patch.object(Proxy, "do_POST", trickle), self.assertRaisesRegex(Unknown, "Timeout"):
            self.through(None, timeout=0, attempt_timeout=0.5).add(self.name, key="a")

    @mock.patch("quorate._cluster.CONCURRENCY", 1)
    async def test_canceled_writes_count_even_if_they_are_queued(self):
        client, arrived, released = self.pausing("POST")
        tasks = [asyncio.create_task(client.add(self.name)) for _ in range(3)]
        await asyncio.to_thread(arrived.wait)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        released.set()
        await client.close()
        self.assertEqual(self.state(), (3, 0))

    async def test_a_backlog_is_bounded_and_is_not_an_outage(self):
        for limit in mock.patch("quorate._cluster.CONCURRENCY", 0), mock.patch("quorate._cluster.MAX_CALLS", 0):
            with limit, self.assertRaisesRegex(NotCounted, "^too-many-calls") as raised:
                await AsyncQuorate(timeout=0, attempt_timeout=0.01).enforce(self.name)
            self.assertFalse(raised.exception.outage)

    def test_a_connection_is_reused_but_not_after_a_fork(self):
        client = self.scripted()
        client.value(self.name)
        if (child := os.fork()) == 0:
            try:
                client.add(self.name)
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        self.assertEqual(client.value(self.name), 1)
        first, forked, second = self.proxy.ports
        self.assertTrue(first == second != forked)

    def test_invalid_arguments_are_not_sent(self):
        self.assertRaises(TypeError, quorate.add, self.name, 1.0)
        self.assertRaises(ValueError, quorate.add, self.name, key="a\n")
        self.assertRaises(ValueError, quorate.add, self.name, key="")
        self.assertRaises(ValueError, quorate.void, self.name, "..")
        self.assertRaises(ValueError, quorate.grant_credits, self.name, "a", 1, expires=datetime(2999, 1, 1))
        for name in f"api:{None}", "api:":
            self.assertRaises(ValueError, quorate.enforce, name)
        with self.assertRaises(ValueError) as raised:
            Quorate(token="hunter2\nb")
        self.assertNotIn("hunter2", str(raised.exception))


class Jobs(Case):
    def test_an_invalid_report_is_charged_the_whole_hold_unless_there_was_a_valid_one(self):
        for reports, expected in ([None], 10), ([1.5], 10), ([-1], 10), ([10**30], 10), ([3, None], 3):
            name = f"{self.name} {reports}"
            with self.assertRaises((TypeError, ValueError)), quorate.holding(name, 10) as job:
                for amount in reports:
                    job.report(amount)
            self.assertEqual(self.state(name), (expected, 0))
            self.assertRaises(RuntimeError, job.report, 1)

    def test_holds_with_different_amounts_take_their_own_reports(self):
        charges = [Charge(self.name, 100), Charge(f"{self.name} calls", 1)]
        with quorate.holding_all(charges) as job:
            job.report(70, self.name)
        self.assertEqual(job.values, {self.name: 70, charges[1].name: 1})
        with self.assertRaisesRegex(ValueError, "must name its counter"), quorate.holding_all(charges) as job:
            job.report(70)

    def test_a_commit_that_is_given_up_is_reported_and_can_be_repeated(self):
        failed = []
        client = self.through(
            lambda request, forward: UNAVAILABLE if "/commit" in request else forward(),
            timeout=0,
            on_commit_failed=lambda commit, _: failed.append(commit),
        )
        job = client.holding(self.name, 10).__enter__()
        job.report(7)
        client._jobs().patience = 0
        job.__exit__(None)
        with mock.patch("quorate._jobs.MAX_JOBS", 1), self.assertRaisesRegex(NotCounted, "^too-many-calls"):
            client.holding(self.name, 1).__enter__()
        client.close(timeout=0)
        self.assertEqual([(one.name, one.id, one.amount) for one in failed], [(self.name, job.id, 7)])
        self.assertEqual(quorate.commit(self.name, job.id, 7, force=True).value, 7)

    def test_a_failing_commit_is_reported_while_it_can_be_repeated_and_is_still_retried(self):
        failed = []
        client = self.through(
            lambda request, forward: UNAUTHORIZED if "/commit" in request and not failed else forward(),
            on_commit_failed=lambda commit, _: failed.append(commit),
        )
        with client.holding(self.name, 10) as job:
            job._expires_at[self.name] -= 16 * 60
        [left] = [one.repeat_by - datetime.now(timezone.utc) for one in failed]
        self.assertEqual((round(left / timedelta(minutes=5)) * 5, self.state()), (45, (10, 0)))

    def test_a_float_is_a_valid_report_if_it_is_an_exact_integer(self):
        with quorate.holding(self.name, 10) as job:
            job.report(1)
            job.report(4.0)
            self.assertRaises(TypeError, job.report, 2.0**53)
        self.assertEqual(self.state(), (4, 0))

    def test_an_abandoned_generator_is_billed_without_blocking_the_thread_that_collects_it(self):
        client, _, released = self.pausing("/commit")

        def stream(returns):
            with client.holding(self.name, 10) as job:
                job.report(3)
                with suppress(GeneratorExit if returns else ()):
                    yield

        # The garbage collector can run on the client's own thread, or on that of the application's event loop.
        for returns, run in (True, current_loop().call_soon_threadsafe), (False, ThreadPoolExecutor().submit):
            generator, closed = stream(returns), threading.Event()
            next(generator)
            run(lambda: (generator.close(), closed.set()))
            self.assertTrue(closed.wait(PATIENCE / 4))
        released.set()
        asyncio.run(client.close(PATIENCE))
        self.assertEqual(self.state(), (6, 0))

    def test_a_forked_worker_delivers_its_commits_before_it_exits(self):
        rules = [lambda forward: forward(), lambda _: UNAUTHORIZED]
        client = self.through(lambda _, forward: rules.pop(0)(forward) if rules else forward())

        def work():
            client._jobs().patience = 0
            with client.holding(self.name, 10) as job:
                job.report(7)

        worker = multiprocessing.get_context("fork").Process(target=work)
        worker.start()
        worker.join()
        self.assertEqual((worker.exitcode, self.state()), (0, (7, 0)))

    def test_a_rejected_commit_is_logged(self):
        with self.assertLogs("quorate") as logs, quorate.holding(self.name, 10) as job:
            quorate.void(self.name, job.id)
        self.assertIn(f"repeat commit({self.name!r}, {job.id!r}, 10, force=True) by ", logs.output[0])
        self.assertRegex(logs.output[0], r"by [-0-9]+T[:0-9]+\+00:00: hold-ended")

    def test_a_hold_whose_placement_is_unknown_is_voided_after_the_outage(self):
        rules = [lost, lambda _: UNAVAILABLE]
        client = self.through(lambda _, forward: rules.pop(0)(forward) if rules else forward(), timeout=0)
        with self.assertRaises(Unknown), client.holding(self.name, 10, ttl=3600):
            self.fail()
        client.close(PATIENCE)
        self.assertEqual(self.state(), (0, 0))

    def test_a_process_that_exits_inside_a_block_commits_its_report(self):
        # The commit needs a new connection, and so a DNS lookup, after Python has shut down its thread pools.
        program = """import sys, quorate
quorate._node.IDLE_SECONDS = -1
quorate.Quorate(timeout=60).holding(sys.argv[1], 10).__enter__().report(6)"""
        env = {**os.environ, "QUORATE_NODES": NODES[0].replace("127.0.0.1", "localhost")}
        result = subprocess.run([sys.executable, "-c", program, self.name], env=env, capture_output=True)
        self.assertEqual((result.stderr, self.state()), (b"", (6, 0)))

    async def cancel_at(self, word, expected):
        """Cancels a task while a request of its hold is in flight. A blocked event loop would never get there."""
        client, arrived, released = self.pausing(word)

        async def work():
            async with client.holding(self.name, 10) as job:
                job.report(4)

        task = asyncio.create_task(work())
        await asyncio.to_thread(arrived.wait)
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task
        released.set()
        await client.close(PATIENCE)
        self.assertEqual(self.state(), expected)

    async def test_a_task_that_is_canceled_during_the_placement_holds_nothing(self):
        await self.cancel_at("PUT", (0, 0))

    async def test_a_task_that_is_canceled_during_the_commit_is_charged(self):
        await self.cancel_at("/commit", (4, 0))

    async def test_a_task_that_is_canceled_at_every_await_is_charged_its_report(self):
        client, reported = AsyncQuorate(timeout=PATIENCE), asyncio.Event()

        async def work():
            async with client.holding(self.name, 10) as job:
                job.report(4)
                reported.set()
                await asyncio.Event().wait()

        task = asyncio.create_task(work())
        await reported.wait()
        while task.cancel():
            await asyncio.sleep(0)
        await client.close(PATIENCE)
        self.assertEqual(self.state(), (4, 0))

    @mock.patch("quorate._cluster.CONCURRENCY", 1)
    async def test_a_commit_does_not_wait_behind_new_work(self):
        client, arrived, released = self.pausing("stuck")
        async with client.holding(self.name, 10):
            stuck = asyncio.create_task(client.add(f"{self.name} stuck"))
            await asyncio.to_thread(arrived.wait)
        self.assertEqual((self.state(), stuck.done()), ((10, 0), False))
        released.set()
        await stuck

    async def test_a_burst_of_jobs_is_billed_exactly(self):
        async with AsyncQuorate(timeout=PATIENCE) as client:

            async def work():
                with suppress(OverLimit):
                    async with client.holding(self.name, 1, Bounds(max=150)):
                        return 1
                return 0

            done = sum(await asyncio.gather(*(work() for _ in range(200))))
        self.assertEqual((done, self.state()), (150, (150, 0)))


async def app(scope, receive, send):
    """Responds with the status in the path, or raises if there is none."""
    await send({"type": "http.response.start", "status": int(scope["path"][1:])})
    await send({"type": "http.response.body", "body": b""})


class Middleware(Case):
    async def get(self, paths, client=None, **options):
        """Returns the responses, once all commits are delivered."""
        options = {"name": lambda _: self.name, "fail": "closed", "bounds": Bounds(limit="2/1d"), **options}
        async with client or AsyncQuorate(timeout=PATIENCE) as client:
            transport = httpx.ASGITransport(QuorateMiddleware(app, client=client, **options))
            responses = []
            for path in paths:
                with suppress(ValueError):
                    responses.append(await transport.handle_async_request(httpx.Request("GET", f"http://a{path}")))
            return responses

    async def statuses(self, *args, **options):
        return [response.status_code for response in await self.get(*args, **options)]

    async def test_upfront_charges_every_request(self):
        first, _, rejected = await self.get(["/200", "/500", "/200"])
        self.assertRegex(first.headers["RateLimit"], '^"1d";r=1;')
        self.assertEqual((rejected.status_code, json.loads(await rejected.aread())["code"]), (429, "quota-exceeded"))
        self.assertIn("Retry-After", rejected.headers)

    async def test_on_success_charges_only_a_status_below_400(self):
        async def name(_):
            return self.name

        paths = ["/404", "/500", "/raises", "/200", "/302", "/200", "/204"]
        options = {"charge": "on-success", "name": name, "skip": lambda scope: scope["path"] == "/204"}
        statuses = await self.statuses(paths, **options)
        self.assertEqual((statuses, self.state()), ([404, 500, 200, 302, 429, 204], (2, 0)))

    async def test_only_an_outage_fails_open(self):
        lacks_plan = 503, {"Quorate-Error": "limit-unavailable", "Quorate-Cause": "plan-unknown"}, b""
        for charge in "upfront", "on-success":
            for fail, status in ("open", 200), ("closed", 503):
                down = AsyncQuorate([DEAD], timeout=0)
                self.assertEqual(await self.statuses(["/200"], down, charge=charge, fail=fail), [status])
            self.assertEqual(await self.statuses(["/200"], charge=charge, fail="open", bounds=None), [500])
        for response in UNAUTHORIZED, lacks_plan, (404, {}, b""):
            client = self.through(lambda *_: response, AsyncQuorate, timeout=0)
            self.assertEqual(await self.statuses(["/200"], client, fail="open"), [500])

    async def test_a_tls_failure_does_not_fail_open(self):
        client = AsyncQuorate([NODES[0].replace("http", "https")], timeout=0, attempt_timeout=PATIENCE)
        self.assertEqual(await self.statuses(["/200"], client, fail="open"), [500])


if __name__ == "__main__":
    unittest.main(warnings="ignore")  # Most tests leave their client open.
