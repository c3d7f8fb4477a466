"""Runs work under holds: places them, keeps them live while it runs, and then commits or voids them."""

from __future__ import annotations

import logging
import operator
import os
import random
import threading
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta, timezone
from typing import Any, TypeVar

from ._arguments import MAX_DIGITS, Charge, digits, duration_text
from ._cluster import Cluster
from ._errors import HoldEnded, NotCounted, QuorateError, Unknown
from ._holds import admission, check, hold_request, place, placement, placement_of_all
from ._keys import new_id
from ._request import Request
from ._tasks import Signal, Task, gather, in_event_loop, is_own_thread, run, set_later, wait

T = TypeVar("T")

MAX_JOBS = 10_000
"""The most jobs that can be running or unsettled. A commit is never dropped for lack of room, so new jobs fail."""
MAX_JOBS_FOR_VOIDS = 1_000
"""With more jobs than this, a void isn't retried, so that it can't take a commit's room. Its hold then expires."""
SETTLE_SECONDS = 3600
"""How long a commit is retried."""
RETENTION_SECONDS = 3600
"""How long the cluster remembers a job's hold after its expiry."""
REPEAT_SECONDS = 45 * 60
"""A failing commit is reported this long before its hold's retention ends, so that it can still be repeated."""
RETRIES_PER_SECOND = 200
"""In an outage, the pauses between retries grow with the number of jobs, to keep their total rate near this."""
CLOSE_POLL_SECONDS = 0.005

log = logging.getLogger("quorate")


@dataclass(frozen=True)
class FailedCommit:
    """A commit that the client has given up, or that is still failing 15 minutes after its hold has expired.

    It may have been counted, or may still be, but `commit(name, id, amount, force=True)` never counts it twice.

    Attributes:
        repeat_by: The deadline for repeating the commit. After it, the cluster may have forgotten the hold.
    """

    name: str
    id: str
    amount: int
    repeat_by: datetime


OnCommitFailed = Callable[[FailedCommit, QuorateError], object]


def log_failed_commit(commit: FailedCommit, error: QuorateError) -> None:
    message, deadline = "repeat commit(%r, %r, %d, force=True) by %s: %s", commit.repeat_by.isoformat("T", "seconds")
    log.error("a commit has failed; " + message, commit.name, commit.id, commit.amount, deadline, error)


class Job:
    """Work that runs under holds, in a `with` or an `async with` block. `holding` and `holding_all` create it.

    Entering the block places the holds. If that raises, such as `OverLimit`, the block doesn't run, and nothing is
    counted. The client extends the holds while the block runs.

    When the block ends, the last `report` is counted, even after an exception or a cancellation, and even beyond the
    hold and the limits, because the work is done. Without a report, the whole amount is counted, or nothing if the
    block raised. If the cluster is unavailable then, the block exits after the client's timeout, and the client keeps
    retrying in the background for an hour. Closing the client commits what the block has reported by then. If the
    process is killed instead, the holds expire, and nothing is counted.

    Don't open the block inside a generator that a web framework streams. After a disconnect, the framework may abandon
    the generator, which keeps the block open until it is garbage collected. The README shows what to do instead.

    Attributes:
        id: The ID of the holds. It can change until the block is entered.
        headers: The RateLimit headers as of the placement, if there is only one counter.
        values: Each counter's value after its commit or void, once that is confirmed.
    """

    def __init__(self, jobs: Callable[[], Jobs], charges: Sequence[Charge], ttl: float, is_check: bool = False) -> None:
        self.id = new_id()
        self.headers: dict[str, str] = {}
        self.values: dict[str, int] = {}
        self._jobs, self._charges, self._ttl, self._is_check = jobs, tuple(charges), ttl, is_check
        self._amounts = {charge.name: operator.index(charge.amount) for charge in charges}
        self._reports: dict[str, int] = {}
        # On the monotonic clock. Each counts from when its request was sent, so the hold lasts at least until then.
        self._expires_at: dict[str, float] = {}
        # The garbage collector can end the block on a thread that has this lock.
        self._lock = threading.RLock()
        self._has_exited = False
        self._commits: dict[str, int] | None = None  # What to count, once the block or a shutdown has decided that.
        self._ended: Signal[None] = Signal()
        self._abandoned: Signal[None] = Signal()  # Set if the client is closed before the holds are settled.
        self._placed: Signal[Exception | None] = Signal()
        self._settled: Signal[None] = Signal()
        self._pid: int | None = None  # The process that has entered the block.

    def report(self, amount: int, name: str | None = None) -> None:
        """Sets the total that the block has used so far. It doesn't block, so call it for every chunk of a stream.

        Args:
            amount: A whole number. A float such as 4.0 counts as one, because an error here would leave work unbilled.
            name: The counter that the amount is for. Without it, the amount is for all of them, which is allowed only
                if their holds are equal, because they might otherwise count different things.

        Raises:
            TypeError, ValueError: The report is invalid. It still shows that work was done, so each counter without a
                valid report is charged its whole hold.
            RuntimeError: The block has ended, or closing the client has billed it. Stop the work, which is unbilled.
        """
        with self._lock:
            if self._has_exited:
                raise RuntimeError("the job has ended, so report inside its block")
            try:
                self._reports |= self._checked(_whole(amount), name)
            except (TypeError, ValueError):
                self._reports = self._amounts | self._reports
                raise
            # The report is kept all the same, so that the end of the block logs what went unbilled.
            if self._commits is not None:
                raise RuntimeError("the job has ended, because the client was closed, so this report is not billed")

    def _checked(self, amount: int, name: str | None) -> dict[str, int]:
        if name is None and len(set(self._amounts.values())) > 1:
            raise ValueError("the holds have different amounts, so a report must name its counter")
        if name is not None and name not in self._amounts:
            raise ValueError(f"the job has no hold on {name!r}")
        names = list(self._amounts) if name is None else [name]
        if amount * self._amounts[names[0]] < 0 or abs(amount) >= 10**MAX_DIGITS:
            raise ValueError(f"the amount must have the sign of the hold, and at most {MAX_DIGITS} digits")
        return dict.fromkeys(names, amount)

    def __enter__(self) -> Job:
        try:
            run(self._start())
        except BaseException:
            self._exit(has_succeeded=False)
            raise
        return self

    async def __aenter__(self) -> Job:
        try:
            await in_event_loop(self._start())
        except BaseException:
            self._exit(has_succeeded=False)
            raise
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        self._exit(has_succeeded=failure is None)
        if self._may_wait(failure):
            run(self._settling())

    async def __aexit__(self, failure: type[BaseException] | None, *_: object) -> None:
        # This comes before any await, because Starlette cancels every await of a request whose client has gone.
        self._exit(has_succeeded=failure is None)
        if self._may_wait(failure):
            await in_event_loop(self._settling())

    async def _start(self) -> None:
        if self._pid is not None:
            raise RuntimeError("a job can be entered only once")
        self._pid = os.getpid()
        Task(self._jobs().run(self))
        if error := await self._placed:
            raise error

    def _exit(self, *, has_succeeded: bool) -> None:
        with self._lock:
            if self._has_exited:
                return
            self._has_exited = True
            used = self._amounts | self._reports if has_succeeded else self._reports
            committed = self._commits
            self._end(used)
        for name, amount in used.items():
            if committed is not None and amount != committed.get(name, 0):
                message = "a job on %r used %d, but was billed %d, because the client was closed while it ran"
                log.error(message, name, amount, committed.get(name, 0))

    def _end(self, commits: dict[str, int]) -> None:
        with self._lock:
            if self._commits is None and self._pid == os.getpid():
                self._commits = dict(commits)
                # A finalizer may have interrupted the client, so the commits must start on another thread.
                set_later(self._ended)

    def _may_wait(self, failure: type[BaseException] | None) -> bool:
        """The garbage collector closes an abandoned generator on any thread, such as a loop's or the client's."""
        return failure is not GeneratorExit and not is_own_thread() and self._pid == os.getpid()

    async def _settling(self) -> None:
        await wait(self._settled, timeout=self._jobs().patience)


class Jobs:
    """The jobs of one client."""

    def __init__(self, cluster: Cluster, on_commit_failed: OnCommitFailed) -> None:
        self.patience = max(cluster.settings.timeout, cluster.settings.attempt_timeout)
        self._cluster, self._on_commit_failed = cluster, on_commit_failed
        self._all: set[Job] = set()

    async def run(self, job: Job) -> None:
        """Returns once the job's holds are settled or given up."""
        try:
            if len(self._all) >= MAX_JOBS:
                reason = f"{MAX_JOBS} jobs are running, or their commits are being retried"
                return job._placed.set(NotCounted("too-many-calls", reason))
            self._all.add(job)
            try:
                sent_at = await self._cluster.outlast_contention(lambda left: self._place(job, left))
            except Exception as error:
                job._end({})
                # The caller must not get this frame. Clearing it, as unittest's assertRaises does, would end the task.
                job._placed.set(error.with_traceback(None))
                # A hold may be placed, and would then block the customer's balance until it expires.
                if isinstance(error, (Unknown, HoldEnded)):
                    await self._settle(job, {})
                return
            job._expires_at = dict.fromkeys(job._amounts, sent_at + job._ttl)
            job._placed.set(None)
            for name in job._amounts:
                Task(self._keep_live(job, name, sent_at))
            await job._ended
            await self._settle(job, job._commits or {})
        finally:
            self._all.discard(job)
            job._settled.set(None)

    async def close(self, timeout: float, calls: Collection[object], *, is_exiting: bool) -> None:
        """Commits what has been reported, and waits for that and for `calls`.

        A job that has used nothing yet keeps its holds, so that it is billed if it ends, unless the process is exiting.
        """
        deadline = time.monotonic() + timeout
        while True:
            for job in self._all.copy():
                if is_exiting or any(job._reports.copy().values()):
                    with job._lock:
                        job._end(job._reports)
            ended = [job for job in self._all.copy() if job._commits is not None]
            if not (ended or calls) or time.monotonic() >= deadline:
                break
            await wait(timeout=CLOSE_POLL_SECONDS)
        for job in ended:
            set_later(job._abandoned)
        for job in ended:
            if job._placed.is_set:
                await job._settled

    async def _place(self, job: Job, timeout: float) -> float:
        """Returns when the holds were requested."""
        cluster, charges, sent_at = self._cluster, job._charges, time.monotonic()
        try:
            if job._is_check:
                job.headers = await place(cluster, check(charges[0], job.id, holds=True), timeout)
            elif len(charges) == 1:
                request = _for_job(placement(charges[0], job.id, job._ttl, admission))
                job.headers = await place(cluster, request, timeout)
            else:
                await cluster.send(_for_job(placement_of_all(charges, job.id, job._ttl)), timeout)
        except NotCounted as error:
            if error._may_be_contention:
                job.id = new_id()
            raise
        return sent_at

    async def _keep_live(self, job: Job, name: str, sent_at: float) -> None:
        # An extension must get past a frozen node before the hold expires.
        attempt_timeout = min(self._cluster.settings.attempt_timeout, job._ttl / 6)
        while True:
            await wait(job._ended, timeout=sent_at + job._ttl / 3 - time.monotonic())
            if job._commits is not None:
                return
            request = _for_job(hold_request("POST", name, job.id, "extend", ttl=duration_text(job._ttl)))
            request.stop, sent_at = job._ended, time.monotonic()
            try:
                await self._cluster.send(request, attempt_timeout=attempt_timeout)
                job._expires_at[name] = sent_at + job._ttl
            except HoldEnded as error:
                # Others can take the room of an expired hold, but the forced commit still counts.
                if job._commits is None:
                    log.warning("a running job lost its hold on %r: %s", name, error)
                return
            except QuorateError as error:
                log.debug("could not extend a hold on %r: %s", name, error)

    async def _settle(self, job: Job, amounts: dict[str, int]) -> None:
        await gather(self._settle_hold(job, name, amounts.get(name, 0)) for name in job._amounts)

    async def _settle_hold(self, job: Job, name: str, amount: int) -> None:
        if amount:
            request = hold_request("POST", name, job.id, "commit", body=digits(amount), force="")
        else:
            request = hold_request("DELETE", name, job.id)
        request = _for_job(request)
        request.stop = job._abandoned
        deadline = time.monotonic() + SETTLE_SECONDS
        timeout: float | None = None
        needs_report = amount != 0
        failure: QuorateError = Unknown("no-response", "the client was closed before the commit had a response")
        while time.monotonic() < deadline and not job._abandoned.is_set:
            sending = Task(self._cluster.send(request, timeout))
            await wait(sending, job._abandoned)
            if not sending.is_set:
                break
            try:
                job.values[name] = sending.result().value
                return
            except QuorateError as error:
                failure = error
            if not isinstance(failure, Unknown) or (not amount and len(self._all) > MAX_JOBS_FOR_VOIDS):
                break
            if needs_report and _seconds_to_repeat(job, name) <= REPEAT_SECONDS:
                needs_report = False
                await self._report(job, name, amount, failure)
            timeout = 0  # From now on, each round is one attempt.
            pause = random.uniform(0.5, 1.5) * max(1, len(self._all) / RETRIES_PER_SECOND)
            await wait(job._abandoned, timeout=pause)
        if needs_report:
            await self._report(job, name, amount, failure)

    async def _report(self, job: Job, name: str, amount: int, error: QuorateError) -> None:
        repeat_by = datetime.now(timezone.utc) + timedelta(seconds=_seconds_to_repeat(job, name))
        commit = FailedCommit(name, job.id, amount, repeat_by)

        def call_back() -> None:
            try:
                self._on_commit_failed(commit, error)
            except Exception:
                log.exception("on_commit_failed raised an exception")
                log_failed_commit(commit, error)
            finally:
                done.set(None)

        # On the timers' thread, the application gets one at a time.
        turn, done = Signal[None](), Signal[None]()
        turn.notify(call_back)
        set_later(turn)
        await done


def _whole(amount: Any) -> int:
    is_exact_float = isinstance(amount, float) and amount.is_integer() and abs(amount) < 2**53
    return int(amount) if is_exact_float else operator.index(amount)


def _seconds_to_repeat(job: Job, name: str) -> float:
    return job._expires_at[name] + RETENTION_SECONDS - time.monotonic()


def _for_job(request: Request[T]) -> Request[T]:
    """Each hold is a row on every node, so a job's is kept only for as long as its commit is retried."""
    return replace(request, retention=duration_text(RETENTION_SECONDS))
