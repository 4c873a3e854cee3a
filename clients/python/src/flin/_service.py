"""The life cycle that a worker and a consumer have in common.

The caller's thread or task supervises, and never waits for the network or for a handler. It thus
notices deadlines and stop requests on time, whatever the background tasks are waiting for.

    running --stop--> stopping --handlers end, or shutdown_timeout--> settling --> ended
"""

import math
import time
from abc import ABC, abstractmethod
from asyncio import CancelledError
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass
from threading import RLock
from typing import Any

from ._arguments import Duration, flag, seconds, wrong_type
from ._connection import TIMEOUT_SECONDS, Command, Connection, Reply
from ._constants import STOP_GRACE_SECONDS
from ._errors import log
from ._runtime import Event, Limiter, Task
from ._signals import Listener, listening, on_main_thread

POLL_SECONDS = 0.1
"""How often the supervisor looks at the caller's `stop` event and at signals."""
CONCURRENT_REPORTS_MAX = 16


@dataclass(frozen=True)
class StopOptions:
    """The arguments of `work` and `consume` that determine how they end."""

    stop: Event | None
    signals: bool | None
    shutdown_timeout: Duration | None


class Service(ABC):
    """The base class of workers and consumers. `_lock` also guards the state of a subclass."""

    def __init__(
        self,
        connection: Connection,
        label: str,
        handle: Callable[[Any], object],
        options: StopOptions,
    ) -> None:
        connection.check_open()

        if not callable(handle):
            raise wrong_type("the handler", "a function", handle)
        connection.runtime.check_handler(handle)
        if options.stop is not None and not hasattr(options.stop, "is_set"):
            raise wrong_type("stop", "an Event", options.stop)
        if (
            options.signals is not None
            and flag("signals", options.signals)
            and not on_main_thread()
        ):
            raise ValueError(
                "only the main thread can handle signals; pass stop= instead of signals=True"
            )

        self._connection = connection
        self._runtime = connection.runtime
        self._label = label
        self._handle = handle
        self._stop = options.stop

        # By default, a caller that passes `stop` handles signals itself.
        self._uses_signals = options.signals
        if options.signals is None:
            self._uses_signals = options.stop is None

        self._shutdown_timeout = math.inf
        if options.shutdown_timeout is not None:
            self._shutdown_timeout = seconds("shutdown_timeout", options.shutdown_timeout)

        self._lock = RLock()
        self._listener = Listener(on_main_thread())
        self._tasks = self._runtime.tasks("flin")
        self._handlers = self._runtime.tasks("flin-handler")
        self._reports = Limiter(self._runtime, CONCURRENT_REPORTS_MAX)
        self._changed = self._runtime.event()
        self._stopping = self._runtime.event()
        self._abort_at = math.inf
        self._end_at = math.inf
        self._error: BaseException | None = None
        self._ended = False

    @abstractmethod
    async def _main(self) -> None:
        """Asks the cluster for work, in the background."""

    @abstractmethod
    def _advance(self, now: float) -> float:
        """Does the work that is due, and returns the time of the next deadline."""

    @abstractmethod
    def _abort(self) -> None:
        """Gives up on the handlers that are still running."""

    @abstractmethod
    def _is_handling(self) -> bool:
        """Returns whether a stop still has to wait for a handler."""

    @abstractmethod
    def _is_settled(self) -> bool:
        """Returns whether all outcomes and positions have been reported to the cluster."""

    async def run(self) -> None:
        with listening(self._listener) if self._uses_signals else nullcontext():
            try:
                self._spawn(self._main())
                await self._supervise()
            except (CancelledError, KeyboardInterrupt, SystemExit) as interruption:
                # The service stops before it raises the error. A cancellation does not wait for
                # the handlers.
                self._error = interruption
                if isinstance(interruption, CancelledError):
                    self._abort_at = time.monotonic()
                await self._supervise()
            finally:
                await self._end()

        if self._error is not None:
            raise self._error

    async def _supervise(self) -> None:
        while True:
            self._changed.clear()
            now = time.monotonic()
            with self._lock:
                if self._should_stop() and not self._stopping.is_set():
                    self._begin_stop(now)
                if now >= self._abort_at:
                    self._abort_at = math.inf
                    self._abort()
                due = self._advance(now)

                if self._stopping.is_set() and not self._is_handling():
                    self._end_at = min(self._end_at, now + STOP_GRACE_SECONDS)
                    if self._is_settled():
                        return
                    if now >= self._end_at:
                        log.warning("%s stopped without a reply from the cluster", self._label)
                        return

            await self._runtime.wait(self._changed, min(due - now, POLL_SECONDS))

    def _begin_stop(self, now: float) -> None:
        if received := self._listener.received:
            log.warning(
                "%s received %s, and stops after its current work; "
                "a second signal ends the process",
                self._label,
                received.name,
            )
        self._abort_at = min(self._abort_at, now + self._shutdown_timeout)
        self._stopping.set()

    async def _end(self) -> None:
        with self._lock:
            self._ended = True
            self._abort()
        try:
            await self._tasks.close()
        finally:
            await self._handlers.close()

    def _should_stop(self) -> bool:
        return (
            self._stopping.is_set()
            or self._ended
            or self._error is not None
            or self._listener.received is not None
            or self._connection.closed
            or (self._stop is not None and self._stop.is_set())
        )

    def _fail(self, error: BaseException) -> None:
        """Stops gracefully, and makes `run` raise `error`."""
        with self._lock:
            if self._error is None:
                self._error = error
        self._changed.set()

    def _spawn(self, task: Task) -> None:
        with self._lock:
            if self._ended:
                task.close()
            else:
                self._tasks.spawn(self._guard(task))

    async def _guard(self, task: Task) -> None:
        try:
            await task
        except (Exception, KeyboardInterrupt, SystemExit) as error:
            self._fail(error)
        finally:
            if self._stopping.is_set():
                self._changed.set()

    async def _invoke(self, argument: object) -> None:
        """Runs the handler. Returning an exception or its class is the same as raising it."""
        result = await self._runtime.invoke(self._handle, argument)
        if isinstance(result, BaseException):
            raise result
        if isinstance(result, type) and issubclass(result, BaseException):
            raise result

    async def _report(self, command: Command, give_up: Callable[[], bool] = lambda: False) -> Reply:
        """Reports finished work, without queueing behind the application's calls."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        async with self._reports.turn(deadline):
            return await self._connection.send(command, deadline, lambda: self._ended or give_up())
