import asyncio
import multiprocessing
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import datetime, timedelta, timezone
from unittest import mock

from support import NODES, PATIENCE, UNAUTHORIZED, UNAVAILABLE, Case, lost, quorate

from quorate import (
    AsyncQuorate,
    Bounds,
    Charge,
    NotCounted,
    OverLimit,
    Unknown,
)
from quorate._tasks import Signal, set_later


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
        def on_own_thread(work):
            signal = Signal()
            signal.notify(work)
            set_later(signal)

        for returns, run in (True, on_own_thread), (False, ThreadPoolExecutor().submit):
            generator, closed = stream(returns), threading.Event()
            next(generator)
            run(lambda generator=generator, closed=closed: (generator.close(), closed.set()))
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
        # The commit needs a new connection, and so a DNS lookup, while Python is shutting down.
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

    @mock.patch("quorate._lane.CONCURRENCY", 1)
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

    def test_closing_commits_what_running_jobs_have_reported(self):
        client = self.scripted()
        with self.assertLogs("quorate") as logs, client.holding(self.name, 10) as job, client.holding(self.name, 100):
            job.report(3)
            client.close()
            self.assertEqual(self.state(), (3, 100))
            self.assertRaisesRegex(RuntimeError, "the client was closed", job.report, 5)
        self.assertEqual(self.state(), (103, 0))
        self.assertRegex(" ".join(logs.output), "^[^,]* used 5, but was billed 3, because the client was closed[^,]*$")

    def test_closing_reports_a_running_job_whose_commit_gets_no_response(self):
        failed = []
        client, _, _ = self.pausing("/commit", on_commit_failed=lambda commit, _: failed.append(commit.amount))
        with client.holding(self.name, 10) as job:
            job.report(3)
            asyncio.run(client.close(timeout=0.05))
        self.assertEqual(failed, [3])
