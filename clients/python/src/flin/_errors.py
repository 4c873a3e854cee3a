"""The package's exceptions, and the classification of redis-py's."""

import logging
from collections.abc import Sequence
from typing import Any

from redis import exceptions

from ._arguments import Duration, delay_milliseconds
from ._constants import RETRY_AFTER_SECONDS_MIN

log = logging.getLogger("flin")

TRANSIENT_CLASSES = (
    exceptions.ConnectionError,
    exceptions.TimeoutError,
    exceptions.TryAgainError,
    exceptions.ClusterError,
    exceptions.MovedError,
)
TRANSIENT_CODES = ("TRYAGAIN ", "CLUSTERDOWN ", "UNKNOWNOUTCOME ", "MOVED ")


class RetryAfter(Exception):
    """Raise or return this from a handler to receive the job or entry again after `delay`.

    The delivery does not count as a failed attempt. A delay below 0.1 seconds counts as 0.1
    seconds. A job that would expire during the delay becomes a dead letter.
    """

    def __init__(self, delay: Duration) -> None:
        super().__init__(delay)
        self.delay = max(delay_milliseconds(delay) / 1000, RETRY_AFTER_SECONDS_MIN)


class Permanent(Exception):
    """Raise or return this from a handler to make the job a dead letter without further attempts.

    A topic has no dead letters, so a consumer logs the error and skips the entry.
    """

    def __init__(self, reason: object = "the job failed permanently") -> None:
        super().__init__(reason)
        self.reason = str(reason)


def find_verdict(error: BaseException | None) -> RetryAfter | Permanent | None:
    """Returns the outermost `RetryAfter` or `Permanent` among `error` and its explicit causes."""
    seen = set()
    while error is not None and id(error) not in seen:
        if isinstance(error, RetryAfter | Permanent):
            return error
        seen.add(id(error))
        error = error.__cause__
    return None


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
    if isinstance(error, TRANSIENT_CLASSES):
        return True

    # Some redis-py versions have no class for these error codes, and leave them in the message.
    return isinstance(error, exceptions.ResponseError) and str(error).startswith(TRANSIENT_CODES)


def ends_connection(error: exceptions.ResponseError) -> bool:
    """Returns whether a node closes the connection after this reply."""
    if isinstance(error, exceptions.TryAgainError):
        return True
    return str(error).startswith(("TRYAGAIN ", "UNKNOWNOUTCOME "))


def is_missing_topic(error: Exception) -> bool:
    return isinstance(error, exceptions.ResponseError) and "no such topic" in str(error)


def outlasts_ttl(error: Exception) -> bool:
    """Returns whether a delay was rejected because the message would expire first."""
    return isinstance(error, exceptions.ResponseError) and "would expire before" in str(error)
