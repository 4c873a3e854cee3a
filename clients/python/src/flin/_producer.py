"""Publishes a topic's entries exactly once, and in call order.

A shard remembers the last sequence number of each producer, and ignores a request that it has
already seen. That only works with one request in flight, so calls that arrive meanwhile wait, and
are then sent together as the next request.
"""

import copy
import time
import uuid
from collections import deque
from dataclasses import dataclass
from threading import Lock

from redis import exceptions

from ._arguments import BATCH_BYTES_MAX, BATCH_ITEMS_MAX, Words, size
from ._connection import Command, Connection
from ._errors import is_missing_topic, is_transient
from ._runtime import Event


@dataclass(eq=False)
class Publication:
    """The entries of one call."""

    entries: list[Words]
    bytes: int
    deadline: float
    done: Event
    error: Exception | None = None
    abandoned: bool = False


class Producer:
    """The producer of one topic in one process."""

    def __init__(self, connection: Connection, topic: str, key: bytes) -> None:
        self._connection = connection
        self._topic = topic
        self._key = key
        self._name = uuid.uuid4().hex
        self._sequence = 0
        self._lock = Lock()
        self._waiting: deque[Publication] = deque()
        self._sending = False

    async def publish(self, entries: list[Words]) -> None:
        self._connection.check_open()
        runtime = self._connection.runtime
        publication = Publication(
            entries=entries,
            bytes=sum(size(entry) for entry in entries),
            deadline=self._connection.deadline(),
            done=runtime.event(),
        )

        with self._lock:
            self._waiting.append(publication)
            was_sending = self._sending
            self._sending = True

        try:
            if not was_sending:
                await runtime.detach(self._send_waiting())
            if not await runtime.wait(publication.done, publication.deadline - time.monotonic()):
                raise exceptions.TimeoutError(f"publishing to {self._topic!r} timed out")
        finally:
            publication.abandoned = True

        if publication.error is not None:
            # Raising one exception in every caller would join all their tracebacks.
            raise copy.copy(publication.error) from publication.error.__cause__

    async def _send_waiting(self) -> None:
        try:
            while batch := self._next_batch():
                await self._send(batch)
        except BaseException:
            # The task was cancelled, and the next call has to start a new one.
            self._sending = False
            raise

    def _next_batch(self) -> list[Publication]:
        batch: list[Publication] = []
        entries = 0
        batch_bytes = 0
        with self._lock:
            while self._waiting:
                publication = self._waiting[0]
                if publication.abandoned:
                    self._waiting.popleft()
                    continue

                entries += len(publication.entries)
                batch_bytes += publication.bytes
                is_full = entries > BATCH_ITEMS_MAX or batch_bytes > BATCH_BYTES_MAX
                if batch and is_full:
                    break
                batch.append(self._waiting.popleft())

            self._sending = bool(batch)
        return batch

    async def _send(self, batch: list[Publication]) -> None:
        self._sequence += 1
        words: Words = ["ONCE", self._name, self._sequence]
        for publication in batch:
            for entry in publication.entries:
                words += entry
        command = Command("T.MPUBLISH", self._key, words)

        failure: Exception | None = None
        try:
            reply = await self._connection.send(
                command,
                batch[-1].deadline,
                lambda: all(publication.abandoned for publication in batch),
            )

            # A shard returns no id for a duplicate, which a first attempt should never be.
            if not reply.retried and any(entry_id is None for _, entry_id in reply.value):
                self._name = uuid.uuid4().hex
                failure = exceptions.RedisError(
                    "a copy of this process used the same producer name"
                )
        except Exception as error:
            failure = error
            if is_missing_topic(error):
                failure = exceptions.ResponseError(
                    f"no such topic: call create() on {self._topic!r} first"
                )
            elif len(batch) > 1 and not is_transient(error) and not command.retried:
                # The request added nothing, so resending its halves isolates the bad entry.
                middle = len(batch) // 2
                await self._send(batch[:middle])
                await self._send(batch[middle:])
                return

        for publication in batch:
            publication.error = failure
            publication.done.set()
