"""The event loop on which all requests run, in a thread of its own.

Both clients hand their calls to it, so the logic exists only once. It also keeps money safe from the application:
canceling a task can't interrupt a commit, and blocking the application's own loop can't make a hold expire.
"""

from __future__ import annotations

import asyncio
import os
import socket
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, TypeVar

T = TypeVar("T")

_THREAD_NAME = "quorate"


class _Loop(asyncio.SelectorEventLoop):
    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> Any:
        try:
            return await super().getaddrinfo(host, port, **options)
        except RuntimeError:
            # Once the main thread has ended, thread pools accept no more work, but commits must still reach a node.
            return socket.getaddrinfo(host, port, **options)


# A forked process inherits no threads, so it needs its own loop. It keeps its parent's, because closing that would
# unregister the parent's sockets from the selector that the two processes share.
_loops: dict[int, _Loop] = {}
# A loop keeps only weak references to its tasks.
_tasks: set[asyncio.Task[Any]] = set()


def current_loop() -> asyncio.AbstractEventLoop:
    pid = os.getpid()
    if pid not in _loops:
        loop = _Loop()
        if _loops.setdefault(pid, loop) is loop:
            threading.Thread(target=loop.run_forever, name=_THREAD_NAME, daemon=True).start()
        else:
            loop.close()
    return _loops[pid]


def uncancelable_future() -> Future[Any]:
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()
    return future


def is_own_thread() -> bool:
    """Code on this thread must never wait for the client, because it would be waiting for itself."""
    return threading.current_thread().name == _THREAD_NAME


def submit(work: Callable[[], Coroutine[Any, Any, T]]) -> Future[T]:
    """Runs `work` on the loop until it ends, whether or not the caller keeps waiting."""
    if is_own_thread():
        raise RuntimeError("the client can't be called on its own thread, which runs on_commit_failed and finalizers")
    future: Future[T] = uncancelable_future()

    async def run() -> None:
        try:
            future.set_result(await work())
        except Exception as error:
            future.set_exception(error)

    def start() -> None:
        task = asyncio.create_task(run())
        _tasks.add(task)
        task.add_done_callback(_tasks.discard)

    current_loop().call_soon_threadsafe(start)
    return future
