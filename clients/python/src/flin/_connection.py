"""Sends commands, and retries them while the cluster elects a leader."""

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
"""How long to keep retrying a command, in seconds."""
PAUSE = 0.2
WAIT_MS = 1000
"""How long one blocking command waits for work. A stopping worker waits for the command's reply, so
that it does not leave a leased message behind.
"""


def is_transient(error: Exception) -> bool:
    """Returns whether retrying the command may succeed."""
    if isinstance(error, exceptions.AuthenticationError):
        return False
    # redis-py maps most error codes to classes, and leaves unknown codes in the message.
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
    """A client's connection pool. A blocking command gets its own connection."""

    def __init__(self, redis: Redis | RedisCluster) -> None:
        self._redis = redis

    def send(self, *words: Argument, until: Event | None = None) -> Any:
        """Sends a command that is safe to retry.

        Retries stop after `PATIENCE` seconds. If `until` is given, they continue until that event
        is set instead, and the method then returns None.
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
    """Converts a RESP3 map, or a list of alternating names and values, to a dict."""
    return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))


@contextmanager
def stop_event(stop: Event | None) -> Iterator[Event]:
    """Yields `stop`, or if it is None, an event that SIGTERM and SIGINT set within the block."""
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
