"""Runs the client's coroutines without an event loop.

The logic of every call is written once, as a coroutine that awaits nothing but a `Signal`. There are two ways to run
one. `run` blocks the calling thread at each signal. A `Task` occupies no thread, and continues on whichever one sets
its signal, so neither canceling the application's task nor blocking its event loop can interrupt a commit.

Locks and threads are looked up in `threading` when they are needed, so they are those of gevent or eventlet even if
this module was imported before the standard library was patched.
"""

from __future__ import annotations

import asyncio
import heapq
import itertools
import os
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Coroutine, Generator, Iterable
from contextlib import suppress
from typing import Any, Generic, TypeVar, cast

T = TypeVar("T")

_THREAD_NAME = "quorate"


class Signal(Generic[T]):
    """A value that arrives once. The first `set` wins. It takes no lock, because appending and popping are atomic."""

    __slots__ = ("_callbacks", "_values")

    def __init__(self) -> None:
        self._values: list[T] = []
        self._callbacks: list[Callable[[], object]] = []

    @property
    def is_set(self) -> bool:
        return bool(self._values)

    def set(self, value: T) -> None:
        self._values.append(value)
        self._call_back()

    def notify(self, callback: Callable[[], object]) -> None:
        """Calls back once the value is there, on the thread that sets it."""
        self._callbacks.append(callback)
        if self._values:
            self._call_back()

    def forget(self, callback: Callable[[], object]) -> None:
        with suppress(ValueError):
            self._callbacks.remove(callback)

    def block(self, timeout: float = -1) -> bool:
        """Blocks the calling thread, and returns whether the value is there."""
        lock = threading.Lock()
        lock.acquire()
        self.notify(lock.release)
        if not lock.acquire(timeout=timeout):
            self.forget(lock.release)
        return self.is_set

    def _call_back(self) -> None:
        while self._callbacks:
            try:
                callback = self._callbacks.pop()
            except IndexError:
                return
            callback()

    def __await__(self) -> Generator[Signal[T], None, T]:
        if not self._values:
            yield self
        return self._values[0]


def run(work: Coroutine[Any, Any, T]) -> T:
    """Runs `work` on the calling thread."""
    if is_own_thread():
        work.close()
        raise RuntimeError("the client can't be called on its own threads, which run on_commit_failed and finalizers")
    try:
        while True:
            work.send(None).block()
    except StopIteration as end:
        return cast(T, end.value)
    finally:
        work.close()  # After a KeyboardInterrupt or a gevent.Timeout, this runs its cleanup.


class Task(Signal[None], Generic[T]):
    """Runs `work` until it ends, whether or not anyone waits for it. It starts on the calling thread."""

    __slots__ = ("_error", "_result", "_work")

    def __init__(self, work: Coroutine[Any, Any, T]) -> None:
        super().__init__()
        self._work = work
        self._error: Exception | None = None
        self._step()

    def result(self) -> T:
        if self._error is not None:
            raise self._error
        return self._result

    def _step(self) -> None:
        try:
            signal = self._work.send(None)
        except StopIteration as end:
            self._result: T = end.value
        except Exception as error:
            self._error = error
        else:
            signal.notify(self._step)
            return
        self.set(None)


async def gather(works: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
    tasks = [Task(work) for work in works]
    for task in tasks:
        await task
    return [task.result() for task in tasks]


async def wait(*signals: Signal[Any], timeout: float | None = None) -> None:
    """Returns once any of the signals is set, or after `timeout` seconds."""
    first: Signal[None] = Signal()

    def wake() -> None:
        first.set(None)

    for signal in signals:
        signal.notify(wake)
    if timeout is not None and not first.is_set:
        set_later(first, timeout)
    try:
        await first
    finally:
        for signal in signals:
            signal.forget(wake)


async def in_event_loop(work: Coroutine[Any, Any, T]) -> T:
    """Lets asyncio wait for `work`. Canceling this only stops the waiting."""
    loop = asyncio.get_running_loop()
    task = Task(work)
    if not task.is_set:
        mailbox = _mailboxes.get(loop) or _mailboxes.setdefault(loop, _Mailbox())
        future = loop.create_future()
        task.notify(lambda: mailbox.post(future))
        await future
    return task.result()


class _Mailbox:
    """Wakes an event loop once for all the results of a batch."""

    def __init__(self) -> None:
        self._futures: deque[asyncio.Future[None]] = deque()
        self._is_due = False

    def post(self, future: asyncio.Future[None]) -> None:
        self._futures.append(future)
        if not self._is_due:
            self._is_due = True
            try:
                future.get_loop().call_soon_threadsafe(self._deliver)
            except RuntimeError:  # The loop is closed.
                self._is_due = False
                self._futures.clear()

    def _deliver(self) -> None:
        self._is_due = False
        while self._futures:
            future = self._futures.popleft()
            if not future.done():
                future.set_result(None)


_mailboxes: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _Mailbox] = weakref.WeakKeyDictionary()


def start_thread(target: Callable[[], object]) -> None:
    threading.Thread(target=target, name=_THREAD_NAME, daemon=True).start()


def is_own_thread() -> bool:
    """Code on these threads must never wait for the client, because it could be waiting for itself."""
    return threading.current_thread().name == _THREAD_NAME


class _Timers:
    """The thread that sets signals when their time has come."""

    def __init__(self) -> None:
        self._added: deque[tuple[float, Signal[None]]] = deque()
        self._alarm = threading.Lock()

    def add(self, due: float, signal: Signal[None]) -> None:
        self._added.append((due, signal))
        with suppress(RuntimeError):  # It has been woken already.
            self._alarm.release()

    def run(self) -> None:
        heap: list[tuple[float, int, Signal[None]]] = []
        order, crowded, pid = itertools.count(), 1_000, os.getpid()
        # Unlike a thread, a greenlet lives on in a forked process.
        while os.getpid() == pid:
            while self._added:
                due, signal = self._added.popleft()
                heapq.heappush(heap, (due, next(order), signal))
            if len(heap) > crowded:
                heap = sorted(timer for timer in heap if not timer[2].is_set)
                crowded = 1_000 + 2 * len(heap)
            left = heap[0][0] - time.monotonic() if heap else 3600
            if left > 0:
                self._alarm.acquire(timeout=min(left, 3600))
            else:
                heapq.heappop(heap)[2].set(None)


# A forked process inherits no threads, so it needs its own.
_timers: dict[int, _Timers] = {}


def set_later(signal: Signal[None], seconds: float = 0) -> None:
    """Sets a signal on the timers' thread. It waits for no lock, so a finalizer can call it."""
    pid = os.getpid()
    if pid not in _timers:
        timers = _Timers()
        if _timers.setdefault(pid, timers) is timers:
            try:
                start_thread(timers.run)
            except RuntimeError:
                del _timers[pid]
                raise
    _timers[pid].add(time.monotonic() + seconds, signal)
