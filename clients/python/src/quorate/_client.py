"""The two clients. They differ only in how they wait for the same operations."""

from __future__ import annotations

import asyncio
import atexit
import functools
import multiprocessing.util
import os
import re
import ssl
import threading
import weakref
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import Future
from typing import Any, Concatenate, ParamSpec, TypeVar

from . import _loop
from ._arguments import Bounds, Charge, Duration, seconds_in
from ._cluster import Cluster, Settings
from ._environment import nodes_from_environment
from ._jobs import Job, Jobs, OnCommitFailed, log_failed_commit
from ._node import check_url
from ._operations import Operations

P = ParamSpec("P")
T = TypeVar("T")

CLOSE_SECONDS = 30
CHECK_TTL = 60
"""The TTL of the holds that the endpoint for gateways places."""


class _Session:
    """A client's state in one process."""

    def __init__(self, settings: Settings, on_commit_failed: OnCommitFailed) -> None:
        cluster = Cluster(settings)
        self.operations = Operations(cluster)
        self.jobs = Jobs(cluster, on_commit_failed)
        _all_jobs[self.jobs] = os.getpid()
        if multiprocessing.parent_process() is not None:
            _close_with_worker(os.getpid())


# The jobs of each client, and their process. They outlive the client while a commit is being retried.
_all_jobs: weakref.WeakKeyDictionary[Jobs, int] = weakref.WeakKeyDictionary()


@atexit.register
def _close_all(ends_jobs: bool = True) -> None:
    """Bills what the open blocks have reported, because the threads that are running them are about to be stopped."""
    own = [jobs for jobs, pid in list(_all_jobs.items()) if pid == os.getpid()]
    for closed in [_loop.submit(functools.partial(jobs.close, CLOSE_SECONDS, ends_jobs=ends_jobs)) for jobs in own]:
        closed.result()


@functools.cache
def _close_with_worker(_pid: int) -> None:
    """A forked worker of multiprocessing skips the atexit handlers that it inherits, but runs its own finalizers."""

    def close() -> None:
        # Unlike atexit, this can run before the other threads are joined, whose blocks must be left to finish.
        _close_all(all(one.daemon or one is threading.current_thread() for one in threading.enumerate()))

    multiprocessing.util.Finalize(None, close, exitpriority=0)


class _Client:
    def __init__(
        self,
        nodes: Sequence[str] | None = None,
        *,
        token: str | None = None,
        tls: ssl.SSLContext | None = None,
        timeout: Duration = 10,
        attempt_timeout: Duration = 2,
        on_commit_failed: OnCommitFailed = log_failed_commit,
    ) -> None:
        """Checks the arguments. It makes no connection.

        Args:
            nodes: The URLs of the nodes. Defaults to the comma-separated QUORATE_NODES, or else the cluster that
                `quorate cluster` starts on this machine.
            token: A token from `quorate tokens add`. Defaults to QUORATE_TOKEN.
            tls: For https URLs. By default, it trusts the CA in the file QUORATE_TLS_CA, or else those of the system.
            timeout: How long a call keeps retrying. An attempt that has started by then still gets its time.
            attempt_timeout: How long to wait for one node. It doubles after each attempt that gets no response.
            on_commit_failed: Gets each `FailedCommit` once, and the error. It runs on the client's own thread, so it
                must be quick, and must not call the client. By default, it logs an error.
        """
        urls = nodes_from_environment() if nodes is None else nodes
        urls = [check_url(url) for url in (urls.split(",") if isinstance(urls, str) else urls)]
        if not urls:
            raise ValueError("nodes must have at least one URL")
        token = os.environ.get("QUORATE_TOKEN") if token is None else token
        # A token from a file may have its line break and its byte order mark.
        token = token and token.strip("\ufeff \t\r\n")
        # Otherwise every attempt would fail, with the token in its error.
        if token and not re.fullmatch("[!-~]+", token):
            raise ValueError("the token must be the output of `quorate tokens add`, without whitespace")
        if not (seconds_in(timeout) >= 0 and seconds_in(attempt_timeout) > 0):
            raise ValueError("timeout must not be negative, and attempt_timeout must be positive")
        if tls is None and any(url.lower().startswith("https:") for url in urls):
            tls = ssl.create_default_context(cafile=os.environ.get("QUORATE_TLS_CA") or None)
        # Given no context, httpx would load its certificates for each connection, even for plain HTTP.
        tls = tls or ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._settings = Settings(urls, token, tls, seconds_in(timeout), seconds_in(attempt_timeout))
        self._on_commit_failed = on_commit_failed
        self._sessions: dict[int, _Session] = {}

    def _session(self) -> _Session:
        """After a fork, two processes on one connection would read each other's responses."""
        pid = os.getpid()
        if pid not in self._sessions:
            self._sessions.setdefault(pid, _Session(self._settings, self._on_commit_failed))
        return self._sessions[pid]

    def _jobs(self) -> Jobs:
        return self._session().jobs

    def holding(self, name: str, amount: int, bounds: Bounds | None = None, *, ttl: Duration = 60) -> Job:
        """Reserves the most that a block can cost, and then counts what it did cost. See `Job` for the rules.

            with quorate.holding("tokens:ann", 8_000) as job:
                answer, tokens = ask_model(prompt)
                job.report(tokens)

        Args:
            ttl: How long the amount stays reserved if this process dies.
        """
        return Job(self._jobs, [Charge(name, amount, bounds)], seconds_in(ttl))

    def holding_all(self, charges: Sequence[Charge], *, ttl: Duration = 60) -> Job:
        """Like `holding`, for up to 16 counters. The block runs only if all amounts fit."""
        return Job(self._jobs, charges, seconds_in(ttl))

    def _checking(self, charge: Charge) -> Job:
        """Like `holding`, with the rules of `enforce`."""
        return Job(self._jobs, [charge], CHECK_TTL, is_check=True)

    def _close(self, timeout: Duration) -> Future[None]:
        return _loop.submit(functools.partial(self._jobs().close, seconds_in(timeout), ends_jobs=False))


def _blocking(
    operation: Callable[Concatenate[Operations, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Quorate, P], T]:
    def call(self: Quorate, /, *args: P.args, **kwargs: P.kwargs) -> T:
        operations = self._session().operations
        return _loop.submit(lambda: operation(operations, *args, **kwargs)).result()

    functools.update_wrapper(call, operation)
    return call


def _awaitable(
    operation: Callable[Concatenate[Operations, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[AsyncQuorate, P], Coroutine[Any, Any, T]]:
    async def call(self: AsyncQuorate, /, *args: P.args, **kwargs: P.kwargs) -> T:
        operations = self._session().operations
        return await asyncio.wrap_future(_loop.submit(lambda: operation(operations, *args, **kwargs)))

    functools.update_wrapper(call, operation)
    return call


class Quorate(_Client):
    """The client for threads. Create one per process: it is safe to share, and to create before a fork.

    A call fails over between the nodes, and never applies a write twice. A write that doesn't succeed raises
    `NotCounted`, `Mismatch`, `HoldEnded` or `Unknown`, which is true for all of its attempts. A read raises
    `QuorateError`, and an invalid argument TypeError or ValueError. Amounts are ints of any size.
    """

    add = _blocking(Operations.add)
    add_all = _blocking(Operations.add_all)
    enforce = _blocking(Operations.enforce)
    value = _blocking(Operations.value)
    consistent_value = _blocking(Operations.consistent_value)
    quota = _blocking(Operations.quota)
    hold = _blocking(Operations.hold)
    hold_all = _blocking(Operations.hold_all)
    commit = _blocking(Operations.commit)
    void = _blocking(Operations.void)
    extend = _blocking(Operations.extend)
    plan = _blocking(Operations.plan)
    set_plan = _blocking(Operations.set_plan)
    clear_plan = _blocking(Operations.clear_plan)
    set_override = _blocking(Operations.set_override)
    end_override = _blocking(Operations.end_override)
    activity = _blocking(Operations.activity)
    grant_credits = _blocking(Operations.grant_credits)
    revoke_credits = _blocking(Operations.revoke_credits)
    credits = _blocking(Operations.credits)
    usage = _blocking(Operations.usage)
    usage_report = _blocking(Operations.usage_report)

    def close(self, timeout: Duration = CLOSE_SECONDS) -> None:
        """Waits for pending calls, running jobs and their commits, and then closes the connections.

        Commits that are still being retried after `timeout` go to `on_commit_failed`.
        """
        self._close(timeout).result()

    def __enter__(self) -> Quorate:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncQuorate(_Client):
    """The client for asyncio. It has the arguments, methods and errors of `Quorate`, and works from any event loop.

    Canceling a call only stops the waiting: the write goes on, and counts at most once.
    """

    add = _awaitable(Operations.add)
    add_all = _awaitable(Operations.add_all)
    enforce = _awaitable(Operations.enforce)
    value = _awaitable(Operations.value)
    consistent_value = _awaitable(Operations.consistent_value)
    quota = _awaitable(Operations.quota)
    hold = _awaitable(Operations.hold)
    hold_all = _awaitable(Operations.hold_all)
    commit = _awaitable(Operations.commit)
    void = _awaitable(Operations.void)
    extend = _awaitable(Operations.extend)
    plan = _awaitable(Operations.plan)
    set_plan = _awaitable(Operations.set_plan)
    clear_plan = _awaitable(Operations.clear_plan)
    set_override = _awaitable(Operations.set_override)
    end_override = _awaitable(Operations.end_override)
    activity = _awaitable(Operations.activity)
    grant_credits = _awaitable(Operations.grant_credits)
    revoke_credits = _awaitable(Operations.revoke_credits)
    credits = _awaitable(Operations.credits)
    usage = _awaitable(Operations.usage)
    usage_report = _awaitable(Operations.usage_report)

    async def close(self, timeout: Duration = CLOSE_SECONDS) -> None:
        """Like `Quorate.close`. It also waits for the calls whose tasks were canceled."""
        await asyncio.wrap_future(self._close(timeout))

    async def __aenter__(self) -> AsyncQuorate:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
