"""Sends commands, and repeats them while the cluster elects a leader."""

import logging
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Event
from typing import Any

from redis import Redis, RedisCluster, exceptions

Argument = bytes | str | int

log = logging.getLogger("flin")

PATIENCE = 30.0
"""For how many seconds a command is repeated."""
PAUSE = 0.2
WAIT_MS = 1000
"""How long one command waits for work. Whoever is stopped waits for its reply, and leaves no lease behind."""


def is_transient(error: Exception) -> bool:
    """Whether the same command may succeed later."""
    if isinstance(error, exceptions.AuthenticationError):
        return False
    # redis-py gives most codes a class, and leaves those that it does not know in the text.
    return isinstance(
        error,
        exceptions.ConnectionError
        | exceptions.TimeoutError
        | exceptions.TryAgainError
        | exceptions.ClusterError
        | exceptions.RedisClusterException,
    ) or (
        isinstance(error, exceptions.ResponseError)
        and str(error).startswith(("TRYAGAIN ", "CLUSTERDOWN ", "UNKNOWNOUTCOME "))
    )


class Connection:
    """The pool of a client. A command that waits has a connection of its own."""

    def __init__(self, redis: Redis | RedisCluster) -> None:
        self._redis = redis

    def send(self, *words: Argument, until: Event | None = None) -> Any:
        """Sends a command that is safe to repeat.

        It gives up after `PATIENCE`. With `until` it goes on instead, and returns None once that is set.
        """
        deadline = time.monotonic() + PATIENCE
        level = logging.WARNING
        while True:
            try:
                return self._redis.execute_command(*words)  # type: ignore[no-untyped-call]
            except (exceptions.RedisError, exceptions.RedisClusterException) as error:
                if not is_transient(error) or (until is None and time.monotonic() > deadline):
                    raise
                log.log(level, "repeating %s: %s", words[0], error)
                level = logging.DEBUG
            if (until or Event()).wait(PAUSE):
                return None


def milliseconds(seconds: float) -> int:
    return max(round(seconds * 1000), 1)


def as_dict(reply: Any) -> dict[bytes, Any]:
    """A map of RESP3, or names and values in turn."""
    return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))


@contextmanager
def stop_event(stop: Event | None) -> Iterator[Event]:
    """`stop`, or else an event that SIGTERM and SIGINT set meanwhile."""
    if stop is not None:
        yield stop
        return

    event = Event()
    before = {it: signal.signal(it, lambda *_: event.set()) for it in (signal.SIGTERM, signal.SIGINT)}
    try:
        yield event
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
