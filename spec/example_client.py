"""Tests examples/python/quorate.py. example-apps.test.ts runs this against three nodes, the first one frozen."""

import asyncio
import http.client
import json
import logging
import os
import subprocess
import sys
import threading
import time
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from datetime import datetime, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock
from urllib.parse import quote, urlsplit

from quorate import CONCURRENCY, AsyncQuorate, Outage, OverLimit, Quorate, Rejected, Unknown

_, *LIVE = os.environ["QUORATE_NODES"].split(",")
DEAD = "http://127.0.0.1:1"
PATIENCE = 60
OK = 200, {}, b"0"
UNAVAILABLE = 503, {"Quorate-Error": "unavailable"}, b""
UNAUTHORIZED = 401, {"Quorate-Error": "token-needed", "Counter-Outcome": "unknown"}, b""

# The client must ignore these.
os.environ.update(http_proxy=DEAD, HTTP_PROXY=DEAD, no_proxy="")
logging.getLogger("quorate").addHandler(logging.NullHandler())
quorate = Quorate(timeout=PATIENCE)


def send(method, path, body=b"", headers=()):
    """Returns a live node's first definite response."""
    while True:
        with closing(http.client.HTTPConnection(urlsplit(LIVE[0]).netloc, timeout=PATIENCE)) as connection:
            connection.request(method, path, body, dict(headers))
            response = connection.getresponse()
            if response.status < 500:
                return response.status, dict(response.headers), response.read()


def eventually(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)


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

    do_POST = do_PUT = do_PATCH = do_DELETE = do_GET


class Client(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.name = f"{uuid.uuid4()} ü/?#%+"

    def through(self, rule, kind=Quorate, timeout=PATIENCE, attempt_timeout=PATIENCE):
        """Returns a client whose only node is a proxy."""
        self.proxy = ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
        self.proxy.rule, self.proxy.ports, self.proxy.handle_error = rule, [], lambda *_: None
        threading.Thread(target=self.proxy.serve_forever, args=[0.01], daemon=True).start()
        self.addCleanup(self.proxy.server_close)
        self.addCleanup(self.proxy.shutdown)
        return kind([f"http://127.0.0.1:{self.proxy.server_port}"], timeout=timeout, attempt_timeout=attempt_timeout)

    def scripted(self, *rules):
        """Each rule takes the function that forwards a request. Later requests are just forwarded."""
        remaining = list(rules)
        return self.through(lambda _, forward: remaining.pop(0)(forward) if remaining else forward())

    def pausing(self, word):
        """Returns an async client, an event for the arrival of a request with `word`, and one that lets it pass."""
        arrived, released = threading.Event(), threading.Event()

        def rule(request, forward):
            if word in request:
                arrived.set()
                assert released.wait(PATIENCE)
            return forward()

        return self.through(rule, AsyncQuorate), arrived, released

    async def use(self, client, name=None):
        async with client.holding(name or self.name, 1) as hold:
            return hold

    def state(self, name=None):
        """The counter's value, and what is held."""
        path = f"/counter/{quote(name or self.name, safe='')}/quota?max=1000"
        quota = json.loads(send("GET", path, headers={"Accept": "application/json"})[2])
        return int(quota["value"]), int(quota["held"])

    def test_threads_that_share_a_client_are_admitted_exactly_up_to_the_limit(self):
        fresh = Quorate(timeout=PATIENCE, attempt_timeout=1)

        def call(_):
            try:
                return fresh.enforce(self.name, fail_open=False, limit="25/1d")["RateLimit"].split(";")[1]
            except OverLimit as error:
                return sorted(error.headers)

        with ThreadPoolExecutor(16) as threads:
            results = list(threads.map(call, range(40)))
        rejection = ["RateLimit", "RateLimit-Policy", "Retry-After", "X-Should-Retry"]
        self.assertCountEqual(results, [f"r={left}" for left in range(25)] + [rejection] * 15)

    def test_subscriptions_apply_in_the_order_of_their_revisions_and_overrides_on_top(self):
        name = f"org:{self.name}"
        quorate.set_plan(name, plan="team", revision=2)
        quorate.set_override(name, "fraud", blocked=True, until=datetime(2999, 1, 1, 0, 0, 0, 123456, timezone.utc))
        with self.assertRaisesRegex(OverLimit, "^blocked"):
            quorate.add(name, 1, "a")
        self.assertRaises(OverLimit, quorate.enforce, name, fail_open=True)
        with self.assertRaisesRegex(Rejected, "^plan-superseded"):
            self.scripted(lambda _: None).set_plan(name, plan="prepaid", revision=1)
        quorate.end_override(name, "fraud", note="cleared")
        self.assertEqual(quorate.add(name, 1, "b"), 1)
        self.assertEqual([change["note"] for change in quorate.activity(name)], ["cleared", None, None])
        self.assertEqual(quorate.plan(name)["assignment"], {"plan": "team", "revision": 2})

    def test_credits_are_exact_at_any_size(self):
        name, amount = f"org:{self.name}", 10**25 + 1
        for _ in range(2):
            quorate.grant_credits(name, self.name, amount, datetime(2999, 1, 1, tzinfo=timezone.utc))
        with quorate.holding(name, amount) as hold:
            hold.report(amount - 3)
        [grant] = quorate.credits(name)["grants"]
        self.assertEqual((grant["used"], grant["left"], grant["expires"]), (amount - 3, 3, "2999-01-01T00:00:00.000Z"))
        self.assertEqual((quorate.quota(name)["remaining"], hold.value), (3, amount - 3))
        self.assertEqual(sum(row["credited"] for row in quorate.usage(name)), amount - 3)
        self.assertEqual(quorate.revoke_credits(name, self.name)["revoked"], 3)

    async def test_a_block_is_charged_its_last_report_or_else_by_how_it_ends(self):
        cases = [([], False, 10), ([], True, 0), ([3, 4], False, 4), ([3], True, 3), ([0], False, 0), ([30], False, 30)]
        invalid = [([None], False, 10), ([1.5], False, 10), ([-1], False, 10), ([3, None], False, 3)]

        def work(hold, reports, fails):
            for used in reports:
                hold.report(used)
            if fails:
                raise KeyError

        for number, (reports, fails, expected) in enumerate(cases + invalid):
            names = f"{self.name} {number}", f"{self.name} async {number}"
            with suppress(KeyError, TypeError, ValueError), quorate.holding(names[0], 10, max=20) as hold:
                work(hold, reports, fails)
            with suppress(KeyError, TypeError, ValueError):
                async with quorate.holding(names[1], 10, max=20) as hold:
                    work(hold, reports, fails)
            self.assertEqual([self.state(name) for name in names], [(expected, 0)] * 2, (reports, fails))
            self.assertRaises(RuntimeError, hold.report, 1)

    def test_the_first_of_two_holds_is_voided_if_the_second_does_not_fit(self):
        with self.assertRaises(OverLimit), quorate.holding(self.name, 5), quorate.holding(f"{self.name}2", 5, max=4):
            self.fail()
        self.assertEqual(self.state(), (0, 0))

    def test_a_long_block_keeps_extending_its_hold_and_is_counted_even_if_that_fails(self):
        extensions = []

        def rule(request, forward):
            if "/extend" not in request:
                return forward()
            extensions.append(request)
            return OK if len(extensions) == 1 else UNAVAILABLE

        with self.through(rule, timeout=0).holding(self.name, 10, ttl="1s", max=10):
            eventually(lambda: len(extensions) > 2 and self.state() == (0, 0))
            quorate.add(self.name, 10, "takes the room", max=10)
        self.assertEqual(self.state(), (20, 0))

    def test_extensions_and_commits_do_not_wait_for_a_silent_node(self):
        requests, released = [], threading.Event()
        self.addCleanup(released.set)

        def rule(request, _):
            requests.append(urlsplit(request.split()[1]).path.split("/")[-1])
            if request.startswith("POST") and requests.count(requests[-1]) == 1:
                released.wait()
            return OK

        client = self.through(rule, attempt_timeout=2 * PATIENCE)
        with client.holding(self.name, 1, ttl="300ms") as hold:
            eventually(lambda: requests.count("extend") > 1)
        self.assertEqual(hold.value, 0)

    def test_a_slow_request_raises_the_ttl_to_at_most_a_minute(self):
        requests, now = [], time.monotonic
        client = self.through(lambda request, forward: requests.append(request) or forward())
        # The placement seems to take 20 seconds.
        with mock.patch("time.monotonic", lambda: now() + 20 * bool(requests)), client.holding(self.name, 1, ttl="50s"):
            eventually(lambda: len(requests) > 1)
        self.assertRegex(requests[1], r"/extend\?ttl=60000ms$")

    def test_a_block_that_loses_its_hold_logs_a_warning_and_commits_its_last_report(self):
        ended = 409, {"Quorate-Error": "hold-ended"}, b""
        client = self.through(lambda request, _: ended if "/extend" in request else OK)
        with mock.patch.object(client, "commit") as commit, self.assertLogs("quorate") as logs:
            with client.holding(self.name, 10, ttl="30ms") as hold:
                eventually(lambda: logs.output)
                hold.report(7)
        self.assertEqual(["lost its hold" in line for line in logs.output], [True])
        commit.assert_called_once_with(self.name, hold.id, 7, force=True)

    def test_a_commit_outlasts_an_outage_and_counts_once(self):
        is_down = threading.Event()

        def rule(_, forward):
            return UNAVAILABLE if is_down.is_set() else forward()

        client = self.through(rule, timeout=0)
        with self.assertLogs("quorate") as logs:
            with client.holding(self.name, 10) as hold:
                hold.report(7)
                is_down.set()
                client._patience = 0.1
            eventually(lambda: len(self.proxy.ports) > 2)
            client.close(timeout=0)
        self.assertIn(f"gave up on commit({self.name!r}, {hold.id!r}, 7, force=True)", logs.output[-1])
        self.assertIsNone(hold.value)
        is_down.clear()
        client.close(PATIENCE)
        self.assertEqual((hold.value, self.state()), (7, (7, 0)))

    def test_a_rejected_commit_raises(self):
        with self.assertRaisesRegex(Rejected, "^hold-ended"), quorate.holding(self.name, 10) as hold:
            quorate.void(self.name, hold.id)

    def test_a_process_that_exits_inside_a_block_commits_its_report(self):
        program = "import sys, quorate; quorate.Quorate().holding(sys.argv[1], 10).__enter__().report(6)"
        env = {**os.environ, "QUORATE_NODES": ",".join(LIVE)}
        subprocess.run([sys.executable, "-B", "-c", program, self.name], env=env, check=True)
        self.assertEqual(self.state(), (6, 0))

    async def cancel_at(self, word, expected):
        """Cancels a task while a request of its hold is in flight. A blocked event loop would never get there."""
        client, arrived, released = self.pausing(word)

        async def work():
            async with client.holding(self.name, 10) as hold:
                hold.report(4)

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
        client, reported = AsyncQuorate(LIVE), asyncio.Event()

        async def work():
            async with client.holding(self.name, 10) as hold:
                hold.report(4)
                reported.set()
                await asyncio.Event().wait()

        task = asyncio.create_task(work())
        await reported.wait()
        while task.cancel():
            await asyncio.sleep(0)
        await asyncio.to_thread(eventually, lambda: self.state() == (4, 0))

    @mock.patch("quorate.CONCURRENCY", 1)
    async def test_canceled_writes_count_even_if_they_are_queued(self):
        client, arrived, released = self.pausing("POST")
        tasks = [asyncio.create_task(client.add(self.name, 1, key)) for key in "abc"]
        await asyncio.to_thread(arrived.wait)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        released.set()
        await client.close()
        self.assertEqual(self.state(), (3, 0))

    @mock.patch("quorate.CONCURRENCY", 1)
    async def test_the_timeout_includes_the_wait_for_a_thread(self):
        client = self.through(lambda *_: threading.Event().wait(PATIENCE), AsyncQuorate, 0.2, 0.2)
        errors = await asyncio.gather(*(client.value(self.name) for _ in range(9)), return_exceptions=True)
        self.assertIsInstance(errors[-1], Outage)
        self.assertIn("queued", str(errors[-1]))

    @mock.patch("quorate.CONCURRENCY", 1)
    async def test_a_queued_hold_is_not_sent_once_it_is_canceled_or_its_client_is_closed(self):
        client, arrived, released = self.pausing("PUT")
        first = asyncio.create_task(self.use(client))
        await asyncio.to_thread(arrived.wait)
        canceled, closed = (asyncio.create_task(self.use(client)) for _ in range(2))
        await asyncio.sleep(0)
        canceled.cancel()
        await client.close(0)
        released.set()
        await asyncio.wait([first, canceled, closed])
        await client.close(PATIENCE)
        self.assertEqual((len(self.proxy.ports), self.state()), (2, (0, 0)))
        self.assertIs(type(closed.exception()), Unknown)

    @mock.patch("quorate.CONCURRENCY", 0)
    def test_a_hold_that_gets_no_turn_reports_an_outage_only_if_there_is_one(self):
        client = Quorate([DEAD], timeout=0, attempt_timeout=0.01)
        for kind in Unknown, Outage:
            with self.assertRaisesRegex(Unknown, "queued") as caught, client.holding(self.name, 1):
                self.fail()
            self.assertEqual((type(caught.exception), caught.exception.in_doubt), (kind, False))
            self.assertRaises(Outage, client.value, self.name)

    @mock.patch("quorate.CONCURRENCY", 1)
    async def test_a_forked_process_does_not_queue_behind_the_holds_of_its_parent(self):
        client, arrived, released = self.pausing("parent")
        parent = asyncio.create_task(self.use(client, f"{self.name} parent"))
        await asyncio.to_thread(arrived.wait)
        with mock.patch("os.getpid", return_value=0):
            await self.use(client)
        released.set()
        await parent

    @mock.patch("quorate.CONCURRENCY", 1)
    async def test_a_commit_that_is_being_retried_does_not_delay_other_holds(self):
        client, arrived, released = self.pausing("/commit")
        pause, responses = self.proxy.rule, [OK, None, UNAUTHORIZED]
        self.proxy.rule = lambda *request: responses.pop(0) if responses else pause(*request)
        stuck = asyncio.create_task(self.use(client, f"{self.name} stuck"))
        await asyncio.to_thread(arrived.wait)
        # These commits pass only if both are in flight, which takes their whole lane.
        both = threading.Barrier(2, timeout=PATIENCE)

        def rule(request, forward):
            if "/commit" in request:
                both.wait()
            return forward()

        self.proxy.rule = rule
        await asyncio.gather(self.use(client), self.use(client))
        self.assertEqual((self.state(), stuck.done()), ((2, 0), False))
        released.set()
        await asyncio.gather(stuck, return_exceptions=True)

    def test_a_delayed_attempt_cannot_place_a_hold_that_was_rejected(self):
        delayed = []
        with quorate.holding(self.name, 10, max=10) as other:
            other.report(0)
            with self.assertRaises(OverLimit), self.scripted(delayed.append).holding(self.name, 10, max=10):
                self.fail()
        self.assertEqual((delayed[0]()[0], self.state()), (409, (0, 0)))

    def test_a_hold_whose_placement_is_unknown_is_voided_after_the_outage(self):
        rules = [lambda forward: forward() and None, lambda _: UNAVAILABLE]
        client = self.through(lambda _, forward: rules.pop(0)(forward) if rules else forward(), timeout=0)
        with self.assertRaises(Unknown), client.holding(self.name, 10):
            self.fail()
        client.close(PATIENCE)
        self.assertEqual(self.state(), (0, 0))

    def test_a_rejected_hold_stays_in_doubt_if_its_void_is_not_applied(self):
        client = self.scripted(lambda _: None)

        def void(*_):
            raise Outage("every attempt got a 503", in_doubt=False)

        client.void = void
        with self.assertRaises(Unknown) as raised:
            client.hold(self.name, "a", 2, max=1)
        self.assertTrue(raised.exception.in_doubt)

    def test_holds_that_are_waiting_to_retry_make_way_for_others(self):
        failing, recovered = set(), threading.Event()

        def rule(request, forward):
            if "-failing/" not in request or recovered.is_set():
                return forward()
            failing.add(request)
            return UNAVAILABLE

        client = self.through(rule, timeout=2 * PATIENCE)

        def job(name):
            with client.holding(name, 1):
                recovered.set()

        with ThreadPoolExecutor(CONCURRENCY + 1) as pool:
            jobs = [pool.submit(job, f"{self.name}-failing") for _ in range(CONCURRENCY)]
            eventually(lambda: len(failing) == CONCURRENCY)
            for one in [pool.submit(job, self.name), *jobs]:
                one.result()

    def test_a_hold_that_was_never_applied_needs_no_void(self):
        client = self.through(lambda *_: UNAVAILABLE, timeout=0)
        with self.assertRaises(Outage), client.holding(self.name, 10):
            self.fail()
        client.close(PATIENCE)
        self.assertEqual(len(self.proxy.ports), 1)

    def test_a_rejection_is_unknown_unless_it_covers_the_unanswered_attempt(self):
        plaintext = 400, {"Quorate-Error": "tls-required", "Counter-Outcome": "not-counted"}, b""
        for first in None, (520, {"Quorate-Error": "outcome-unknown"}, b""), (499, {}, b""), (200, {}, b"<html>"):
            for second in UNAUTHORIZED, plaintext, (404, {}, b""):
                self.assertRaises(Unknown, self.scripted(lambda _: first, lambda _: second).add, self.name, 1, "a")
        lost = lambda _: None
        self.assertRaises(Unknown, self.scripted(lost).grant_credits, f"org:{self.name}", "a", 1, "2001-01-01")
        self.assertRaises(OverLimit, self.scripted(lost).add, self.name, 2, "b", max=1)
        self.assertRaises(Rejected, self.scripted(lost).add, self.name, 1, "c" * 256)
        self.assertRaises(Rejected, self.scripted(lost, lambda _: UNAUTHORIZED).value, self.name)
        self.assertRaises(Rejected, self.scripted(lambda _: UNAVAILABLE, lambda _: UNAUTHORIZED).add, self.name, 1, "d")

    def test_only_an_outage_fails_open(self):
        self.assertEqual(Quorate([DEAD], timeout=0).enforce(self.name, fail_open=True), {})
        self.assertRaises(Unknown, Quorate([DEAD], timeout=0).enforce, self.name, fail_open=False)
        self.assertRaises(Rejected, self.scripted(lambda _: UNAUTHORIZED).enforce, self.name, fail_open=True)
        # Mistakes don't fail open, even after an unanswered attempt. The first name has no policy.
        for name, cost in (self.name, 1), ("org:" + "a" * 2_000, 1), ("org:a", -1), ("org:a", 10**200):
            self.assertRaises((Rejected, Unknown), self.scripted(lambda _: None).enforce, name, cost, fail_open=True)
        for name in f"org:{None}", "org:":
            self.assertRaises(ValueError, quorate.enforce, name, fail_open=True)
        self.assertRaisesRegex(Rejected, "no policy matches", quorate.enforce, self.name, fail_open=True)
        self.assertRaises(AttributeError, quorate.holding, self.name, 1, ttl=None)
        outdated = self.through(lambda *_: (503, {"Quorate-Error": "plan-unknown"}, b""), timeout=0)
        self.assertRaises(Unknown, outdated.enforce, self.name, fail_open=True)

    @mock.patch("quorate.CONCURRENCY", 1)
    async def test_a_backlog_of_calls_to_a_healthy_cluster_does_not_fail_open(self):
        client = AsyncQuorate([DEAD], timeout=0, attempt_timeout=0)
        with self.assertRaisesRegex(Unknown, "queued"):
            await client.enforce(self.name, fail_open=True)

    def test_a_connection_is_reused_but_not_after_a_fork(self):
        client = self.scripted()
        client.value(self.name)
        client.value(self.name)
        with mock.patch("os.getpid", return_value=0):
            client.value(self.name)
        first, second, forked = self.proxy.ports
        self.assertTrue(first == second != forked)

    def test_invalid_arguments_are_not_sent(self):
        self.assertRaises(TypeError, quorate.add, self.name, 1.0, "a")
        self.assertRaises(ValueError, quorate.void, self.name, "..")
        with self.assertRaises(ValueError) as caught:
            Quorate(token="hunter2\n")
        self.assertNotIn("hunter2", str(caught.exception))


if __name__ == "__main__":
    unittest.main()
