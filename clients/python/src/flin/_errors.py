"""The package's exceptions, and the classification of redis-py's."""

import logging
from collections.abc import Sequence
from typing import Any

from redis import exceptions

from ._arguments import Duration, delay_milliseconds

log = logging.getLogger("flin")


class RetryAfter(Exception):
    """Raise or return this from a handler to run the job again after `delay`.

    The delivery does not count as a failed attempt. A negative delay means now.
    """

    def __init__(self, delay: Duration) -> None:
        super().__init__(delay)
        self.delay = delay_milliseconds(delay) / 1000


class Permanent(Exception):
    """Raise or return this from a handler to make the job a dead letter without further attempts."""

    def __init__(self, reason: object = "the job failed permanently") -> None:
        super().__init__(reason)
        self.reason = str(reason)


class BatchError(exceptions.RedisError):
    """`push_many` or `publish_many` did not add every item.

    `results` has one element for each item, in order:

    - If the item was accepted, its `PushResult`, or True for an entry of a topic.
    - If it failed, the exception. After a timeout or a lost connection, it may have been added.
    - If it was not sent because an earlier item had failed, None.
    """

    def __init__(self, message: str, results: Sequence[Any] = ()) -> None:
        super().__init__(message)
        self.results = list(results)


def batch_error(results: list[Any], total: int) -> BatchError:
    """Builds the error for a batch of `total` items, given the results of those that were sent."""
    failures = [result for result in results if isinstance(result, Exception)]
    accepted = len(results) - len(failures)
    unsent = [None] * (total - len(results))

    error = BatchError(f"{accepted} of {total} were accepted: {failures[0]}", results + unsent)
    error.__cause__ = failures[0]
    return error


class HandlerError(TypeError):
    """A handler returned without running its body. No retry can fix that, so the worker stops."""


def is_transient(error: object) -> bool:
    """Returns whether retrying the command may succeed."""
    if isinstance(error, exceptions.AuthenticationError):
        return False

    # Which error codes have their own class depends on the redis-py version. The other codes stay
    # in the message.
    return isinstance(
        error,
        exceptions.ConnectionError
        | exceptions.TimeoutError
        | exceptions.TryAgainError
        | exceptions.ClusterError
        | exceptions.MovedError,
    ) or (
        isinstance(error, exceptions.ResponseError)
        and str(error).startswith(("TRYAGAIN ", "CLUSTERDOWN ", "UNKNOWNOUTCOME ", "MOVED "))
    )


def is_missing_topic(error: Exception) -> bool:
    return isinstance(error, exceptions.ResponseError) and "no such topic" in str(error)
