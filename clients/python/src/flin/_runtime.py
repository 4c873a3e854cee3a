"""The interface through which the shared code uses either threads or asyncio.

Retries, producers, workers and consumers are written once, as coroutines that only ever await a
`Runtime`. The asyncio runtime suspends them as usual. The blocking runtime blocks the calling
thread instead, so that a coroutine finishes in a single step and needs no event loop.

The shared code must therefore be correct under both. It guards its state with thread locks, never
holds a lock across an `await`, and expects every `await` to be cancelled or interrupted.
"""

import os
import time
from asyncio import AbstractEventLoop
from collections import OrderedDict
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from threading import Lock
from typing import Any, Generic, Protocol, TypeVar

from redis import exceptions

from ._arguments import Words

T = TypeVar("T")
Task = Coroutine[Any, Any, None]


class Event(Protocol):
    """A `threading.Event` or an `asyncio.Event`."""

    def is_set(self) -> bool: ...
    def set(self) -> None: ...
    def clear(self) -> None: ...


class Tasks(Protocol):
    """A set of background threads or asyncio tasks."""

    def spawn(self, task: Task) -> Callable[[], object]:
        """Starts `task`, and returns a function that cancels it if the runtime is able to."""

    async def close(self) -> None:
        """Ends the tasks as far as possible, without waiting for one that hangs."""


class Runtime(Protocol):
    """Either threads and `redis`, or tasks and `redis.asyncio`."""

    def loop(self) -> AbstractEventLoop | None:
        """Returns the event loop that the caller's connections and events belong to."""

    def event(self) -> Event: ...

    async def wait(self, event: Any, timeout: float) -> bool:
        """Waits up to `timeout` seconds, and returns whether `event` is set."""

    def tasks(self, name: str) -> Tasks: ...

    async def detach(self, task: Task) -> None:
        """Starts a task that continues even if the caller is cancelled."""

    def check_handler(self, handle: object) -> None:
        """Raises `TypeError` if it is already clear that this runtime cannot run `handle`."""

    async def invoke(self, handle: Callable[[Any], object], argument: object) -> object:
        """Runs a handler to its end, or raises `HandlerError` if its body did not run."""

    async def exchange(self, socket: Any, words: Words, timeout: float) -> Any:
        """Sends one command on a redis-py connection, and returns the unparsed reply."""

    async def disconnect(self, socket: Any) -> None: ...


class Limiter:
    """Limits the number of concurrent requests, and admits the waiting ones in order."""

    def __init__(self, runtime: Runtime, capacity: int) -> None:
        self._runtime = runtime
        self._lock = Lock()
        self._free = capacity
        self._waiting: OrderedDict[Event, None] = OrderedDict()

    @asynccontextmanager
    async def turn(self, deadline: float) -> AsyncIterator[None]:
        admitted = self._runtime.event()
        try:
            with self._lock:
                self._waiting[admitted] = None
                self._admit()

            if not await self._runtime.wait(admitted, deadline - time.monotonic()):
                raise exceptions.TimeoutError("timed out behind earlier commands; nothing was sent")
            yield
        finally:
            with self._lock:
                self._waiting.pop(admitted, None)
                if admitted.is_set():
                    self._free += 1
                self._admit()

    def _admit(self) -> None:
        while self._free and self._waiting:
            self._free -= 1
            oldest, _ = self._waiting.popitem(last=False)
            oldest.set()


class Local(Generic[T]):
    """A value that exists once in each process and event loop.

    A forked child must not use its parent's sockets, locks or producer names. It keeps the parent's
    values alive nevertheless, because finalizing an asyncio connection would unregister it from
    the selector that both processes share.
    """

    def __init__(self, runtime: Runtime, create: Callable[[], T]) -> None:
        self._runtime = runtime
        self._create = create
        self._values: dict[tuple[tuple[int, int], AbstractEventLoop | None], T] = {}

    def get(self) -> T:
        # Process ids are reused, and a server written in C may fork without running Python's hooks,
        # so neither number is sufficient alone.
        process = (os.getpid(), _fork_depth)
        key = (process, self._runtime.loop())
        if key not in self._values:
            # Drop the values of this process's closed event loops.
            for owner, loop in list(self._values):
                if owner == process and loop is not None and loop.is_closed():
                    self._values.pop((owner, loop), None)
            self._values.setdefault(key, self._create())
        return self._values[key]


_fork_depth = 0


def _count_fork() -> None:
    global _fork_depth
    _fork_depth += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)
