import asyncio
import os
import subprocess
import sys
import threading
import time
from unittest import mock

from support import PATIENCE, UNAVAILABLE, Case, Proxy, lost, problem

from quorate import (
    AsyncQuorate,
    Charge,
    NotCounted,
    Quorate,
    QuorateError,
    Unknown,
)


class Transport(Case):
    def test_an_attempt_ends_even_if_its_response_keeps_trickling_in(self):
        def trickle(handler):
            handler.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 99999\r\n\r\n")
            while True:
                handler.wfile.write(b" ")
                time.sleep(0.01)

        with mock.patch.object(Proxy, "do_POST", trickle), self.assertRaisesRegex(Unknown, "Timeout"):
            self.through(None, timeout=0, attempt_timeout=0.5).add(self.name, key="a")

    @mock.patch("quorate._lane.CONCURRENCY", 1)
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

    async def test_a_backlog_is_bounded_and_is_not_an_outage(self):
        client, arrived, released = self.pausing("stuck", timeout=0)
        with mock.patch("quorate._lane.CONCURRENCY", 1):
            stuck = asyncio.create_task(client.add(f"{self.name} stuck"))
            await asyncio.to_thread(arrived.wait)
            with mock.patch("quorate._cluster.MAX_CALLS", 1), self.assertRaises(NotCounted) as full:
                await client.add(self.name)
            # As if it had been queued an hour ago.
            with mock.patch("quorate._cluster.time", monotonic=lambda: time.monotonic() - 3600):
                late = asyncio.create_task(client.add(self.name))
                await asyncio.sleep(0)
            released.set()
            await stuck
            with self.assertRaises(NotCounted) as expired:
                await late
        for error in full.exception, expired.exception:
            self.assertEqual((error.code, error.outage), ("too-many-calls", False))

    def test_the_synchronous_client_needs_no_event_loop_and_sends_a_lone_call_itself(self):
        program = """import asyncio, sys, threading, quorate
asyncio.BaseEventLoop.__init__ = None
client = quorate.Quorate(timeout=60, attempt_timeout=60)
client.value(sys.argv[1])
print(threading.active_count())
with client.holding(sys.argv[1], 3): client.add_many([quorate.Addition(sys.argv[1])] * 2)"""
        result = subprocess.run([sys.executable, "-c", program, self.name], capture_output=True)
        self.assertEqual((result.stdout, result.stderr, self.state()), (b"1\n", b"", (5, 0)))

    def test_the_asynchronous_client_works_from_one_event_loop_after_another(self):
        client = self.scripted(kind=AsyncQuorate)
        self.assertEqual([asyncio.run(client.add(self.name)).value for _ in range(2)], [1, 2])

    def batch(self, rule, count=20):
        """Sends adds that have queued up behind another one. `rule` gets their first batch. Returns the paths."""
        queued = threading.Event()
        rules = [rule]

        def route(request, forward):
            assert queued.wait(PATIENCE)
            return rules.pop()(forward) if rules and "/batch" in request else forward()

        async def add():
            client = self.through(route, AsyncQuorate)
            first = asyncio.create_task(client.hold_all([Charge(f"{self.name}2", 1)]))
            while not self.proxy.requests:
                await asyncio.sleep(0)
            calls = asyncio.gather(*(client.add(self.name) for _ in range(count)))
            await asyncio.sleep(0)
            queued.set()
            await asyncio.gather(first, calls)

        before, _ = self.state()
        with mock.patch("quorate._lane.CONCURRENCY", 1):
            asyncio.run(add())
        self.assertEqual(self.state(), (before + count, 0))
        return [path for path, _, _ in self.proxy.requests[1:]]

    def test_waiting_calls_share_a_request(self):
        self.assertEqual(self.batch(lambda forward: forward(), 300), ["/counters/batch"] * 2)

    def test_each_call_of_a_broken_batch_counts_once(self):
        def cut_off(forward):
            status, headers, body = forward()
            return status, headers, body[: len(body) // 2]

        for rule in lost, cut_off, lambda _: UNAVAILABLE, lambda forward: forward() and (200, {}, b"<html>"):
            self.assertGreater(len(self.batch(rule)), 1)

    def test_calls_go_alone_after_a_batch_is_turned_away(self):
        for response in (404, {}, b""), problem(403, "not-allowed", "not-counted"):
            self.assertEqual(self.batch(lambda _, response=response: response).count("/counters/batch"), 1)

    async def test_a_busy_client_finds_the_leader(self):
        urls = []
        for marks in {}, {}, {"Quorate-Leader": "true"}, {}:

            def rule(_, forward, marks=marks):
                status, headers, body = forward()
                return status, {"Content-Type": headers["Content-Type"], **marks}, body

            self.through(rule)
            urls.append(f"http://127.0.0.1:{self.proxy.server_port}")
        client = AsyncQuorate(urls, timeout=PATIENCE, attempt_timeout=PATIENCE)
        nodes = client._session()._cluster.nodes
        nodes.current = 3
        with mock.patch("quorate._lane.CONCURRENCY", 1):
            for _ in range(8):
                await client.get_many([self.name] * 50)
        self.assertEqual(nodes.current, 2)

    def test_responses_are_read_in_every_framing(self):
        for response in (
            b'HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200\r\ncontent-LENGTH:13\r\n\r\n{"value":"7"}',
            b'HTTP/1.1 200\r\nTransfer-Encoding: chunked\r\n\r\n3;a\r\n{"v\r\nA\r\nalue":"7"}\r\n0\r\nA: b\r\n\r\n',
            b'HTTP/1.0 200 OK\r\n\r\n{"value":"7"}',
        ):
            self.assertEqual(self.reading(response), 7)
        for response in (
            b"SSH-2.0\r\n\r\n",
            b"HTTP/1.1 200 OK\r\nA: " + b"a" * 200_000,
            b'HTTP/1.1 200 OK\r\nContent-Length: 14\r\n\r\n{"value":"7"}',
            b'HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n{"value":"7"}',
            b'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nd\r\n{"value":"7"}\r\n',
        ):
            self.assertRaisesRegex(QuorateError, "^no-response", self.reading, response)

    def reading(self, response):
        def respond(handler):
            handler.close_connection = True
            handler.wfile.write(response)

        with mock.patch.object(Proxy, "do_GET", respond):
            return self.through(None, timeout=0).value(self.name)

    @mock.patch("quorate._node.FRESH_SECONDS", 0)
    def test_a_connection_that_the_node_has_closed_leaves_no_doubt(self):
        client = self.scripted(timeout=0)
        client.value(self.name)
        [(connection, _)] = client._session()._cluster.nodes.all[0]._idle
        connection.interrupt()
        self.assertEqual(client.add(self.name).value, 1)

    def test_a_dns_lookup_that_hangs_ends_with_its_attempt(self):
        released = threading.Event()
        self.addCleanup(released.set)
        client = Quorate(["http://localhost:1"], timeout=0, attempt_timeout=0.05)
        with mock.patch("socket.getaddrinfo", lambda *_, **__: released.wait()):
            # On a busy machine, the attempt's time can be over before it waits for the lookup.
            reason = r"TimeoutError\('(the DNS lookup )?timed out'\)"
            self.assertRaisesRegex(NotCounted, reason, client.add, self.name)

    def test_an_invalid_url_is_rejected(self):
        for url in (
            "db1",
            "ftp://a",
            "http://",
            "http://u:p@a",
            "http://a?b",
            "http://a:b",
            "http://a/\r\nb",
            "http://[",
        ):
            self.assertRaisesRegex(ValueError, "must be a URL", Quorate, [url])
