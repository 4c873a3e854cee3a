"""The runtime of the asyncio interface."""

import asyncio
import inspect
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from redis import exceptions

from .._arguments import Words
from .._errors import HandlerError
from .._runtime import Task

T = TypeVar("T")

CLEANUP_SECONDS = 0.5
"""How long a cancelled task may take to clean up before it is left behind."""
GENERATOR = "the handler is a generator, so calling it does not run its body; remove its `yield`"


class AsyncioRuntime:
    """Implements `Runtime` on the running event loop."""

    def __init__(self) -> None:
        self._detached = TaskSet("flin-producer")

    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    def event(self) -> asyncio.Event:
        return asyncio.Event()

    async def wait(self, event: asyncio.Event, timeout: float) -> bool:
        if not event.is_set():
            await within(timeout, event.wait())
        return event.is_set()

    def tasks(self, name: str) -> "TaskSet":
        return TaskSet(name)

    async def detach(self, task: Task) -> None:
        self._detached.spawn(task)

    def check_handler(self, handle: object) -> None:
        if inspect.isasyncgenfunction(handle) or inspect.isgeneratorfunction(handle):
            raise HandlerError(GENERATOR)

    async def invoke(self, handle: Callable[[Any], object], argument: object) -> object:
        # A handler that ends in `return send(job)` has not done its work yet either.
        result = handle(argument)
        while inspect.isawaitable(result):
            result = await result

        if inspect.isgenerator(result) or inspect.isasyncgen(result):
            raise HandlerError(GENERATOR)
        return result

    async def exchange(self, socket: Any, words: Words, timeout: float) -> Any:
        async def round_trip() -> Any:
            if not socket.is_connected:
                await socket.connect()
            await socket.send_command(*words)
            return await socket.read_response()

        finished = await within(timeout, round_trip())
        if finished is None:
            raise exceptions.TimeoutError(f"no reply within {timeout:.1f} s")
        return finished.result()

    async def disconnect(self, socket: Any) -> None:
        await socket.disconnect(nowait=True)


async def within(timeout: float, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T] | None:
    """Returns the finished task, or cancels it after `timeout` seconds and returns None.

    Before Python 3.12, `asyncio.wait_for` can swallow a cancellation of its caller.
    """
    task = asyncio.create_task(coroutine)
    try:
        await asyncio.wait([task], timeout=max(timeout, 0))
        return task if task.done() else None
    finally:
        # Retrieving the exception keeps asyncio from logging it if the caller was cancelled.
        was_running = task.cancel()
        if not was_running and not task.cancelled():
            task.exception()


class TaskSet:
    """Holds on to tasks, because the event loop only keeps weak references to them."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._tasks: set[asyncio.Task[None]] = set()

    def spawn(self, task: Task) -> Callable[[], object]:
        running = asyncio.create_task(task, name=self._name)
        self._tasks.add(running)
        running.add_done_callback(self._tasks.discard)

        # Cancelling one iteration later lets a handler that awaits `job.lost` wake up first.
        return lambda: running.get_loop().call_soon(running.cancel)

    async def close(self) -> None:
        # Tasks that were just spawned have to start before they can clean up.
        try:
            await asyncio.sleep(0)
        finally:
            for task in self._tasks:
                if not task.done():
                    task.cancel()

        if self._tasks:
            await asyncio.wait(self._tasks, timeout=CLEANUP_SECONDS)
