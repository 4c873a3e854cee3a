"""The runtime of the blocking interface.

The code that both interfaces share is written as coroutines. This runtime's `async` methods block
the calling thread instead of suspending, so `run` can finish such a coroutine in a single step,
without an event loop.
"""

import inspect
import os
import time
import traceback
from collections.abc import Callable, Coroutine
from queue import SimpleQueue
from threading import Event, Semaphore, Thread
from typing import Any, TypeVar

from ._arguments import Words
from ._errors import HandlerError
from ._runtime import Task

T = TypeVar("T")

NOT_BLOCKING = (
    "the handler is a coroutine or a generator, so calling it does not run its body; "
    "pass an ordinary function, or use flin.asyncio.Client for an `async def`"
)


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs shared code on the calling thread."""
    try:
        coroutine.send(None)
    except StopIteration as finished:
        result: T = finished.value
        return result
    raise AssertionError("shared code may only await its runtime")


class ThreadRuntime:
    """Implements `Runtime` with threads and blocking sockets."""

    def loop(self) -> None:
        return None

    def event(self) -> Event:
        return Event()

    async def wait(self, event: Event, timeout: float) -> bool:
        return event.wait(max(timeout, 0))

    def tasks(self, name: str) -> "Threads":
        return Threads(name)

    async def detach(self, task: Task) -> None:
        try:
            Thread(target=run, args=[task], name="flin-producer", daemon=True).start()
        except RuntimeError:
            # Python cannot start threads while it exits, but an `atexit` function may publish.
            await task

    def check_handler(self, handle: object) -> None:
        kinds = (
            inspect.iscoroutinefunction,
            inspect.isasyncgenfunction,
            inspect.isgeneratorfunction,
        )
        if any(is_kind(handle) for is_kind in kinds):
            raise HandlerError(NOT_BLOCKING)

    async def invoke(self, handle: Callable[[Any], object], argument: object) -> object:
        # If the handler forks, both processes return here, and only the parent may continue.
        process = os.getpid()
        try:
            result = handle(argument)
        except BaseException as error:
            if os.getpid() != process:
                exit_child(error)
            raise
        if os.getpid() != process:
            exit_child(SystemExit())

        if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
            if inspect.iscoroutine(result):
                result.close()
            raise HandlerError(NOT_BLOCKING)
        return result

    async def exchange(self, socket: Any, words: Words, timeout: float) -> Any:
        deadline = time.monotonic() + timeout

        def limit_next_step() -> None:
            # redis-py 5 has no public way to change the timeout of an open connection.
            socket._sock.settimeout(max(deadline - time.monotonic(), 0.001))

        socket.socket_connect_timeout = timeout
        socket.socket_timeout = timeout
        socket.connect()

        for piece in socket.pack_command(*words):
            limit_next_step()
            socket.send_packed_command([piece])

        limit_next_step()
        return socket.read_response()

    async def disconnect(self, socket: Any) -> None:
        socket.disconnect()


def exit_child(error: BaseException) -> None:
    """Ends a forked child that has left its handler, so that it cannot settle its parent's job."""
    if isinstance(error, SystemExit) and isinstance(error.code, int | None):
        os._exit(error.code or 0)
    traceback.print_exception(error)
    os._exit(1)


class Threads:
    """A thread pool that grows as needed.

    Threads are reused, because handlers keep database connections in thread-local variables. Unlike
    in `ThreadPoolExecutor`, the threads are daemons, so a hung handler cannot block the exit.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._queue: SimpleQueue[Task | None] = SimpleQueue()
        self._idle = Semaphore(0)

    def spawn(self, task: Task) -> Callable[[], None]:
        if not self._idle.acquire(blocking=False):
            Thread(target=self._serve, name=self._name, daemon=True).start()
        self._queue.put(task)
        return lambda: None

    async def close(self) -> None:
        self._queue.put(None)

    def _serve(self) -> None:
        while task := self._queue.get():
            run(task)
            self._idle.release()

        # Pass the end marker on to the next thread.
        self._queue.put(None)
