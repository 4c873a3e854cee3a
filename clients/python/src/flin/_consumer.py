"""A member of a topic's consumer group.

One task sends heartbeats, and each shard has a reader that fetches, handles and commits its
entries. The supervisor starts the readers, and releases a shard as soon as no entry of that shard
is in progress, even if its reader is still waiting for a fetch.
"""

import math
import re
import time
import uuid
from asyncio import CancelledError
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from redis import RedisError

from ._arguments import Duration, Words, seconds, wrong_type
from ._connection import Command, Reply, as_dict
from ._errors import (
    HandlerError,
    Permanent,
    RetryAfter,
    find_verdict,
    is_missing_topic,
    is_transient,
    log,
)
from ._runtime import Event
from ._service import POLL_SECONDS, Service, StopOptions
from ._topic import TopicCommands

FETCH_ENTRIES = 100
FETCH_WAIT_MS = 2000
HEARTBEAT_SECONDS = 1.0
COMMIT_SECONDS = 1.0
"""How long a busy shard handles entries before it commits."""
RETRY_SECONDS = 1.0
GROUP_BYTES_MAX = 256
SESSION_SECONDS = 10.0
SESSION_SECONDS_MAX = 3600


@dataclass(frozen=True)
class Entry:
    """An entry in a topic."""

    stream: str
    """The shard that holds the entry."""
    id: str
    fields: Mapping[bytes, bytes]
    key: bytes | None = None
    """The key that the entry was published with, if it has one."""
    deleted: bool = False
    """Whether the entry marks the deletion of `key`. Such an entry has no fields."""


@dataclass(eq=False)
class Assignment:
    """The state of a shard while this member owns it."""

    shard: int
    stream: bytes
    generation: int
    position: str
    """The id of the last processed entry."""
    ending: Event
    """Set when the reader must not start another entry."""
    cancel: Callable[[], object] | None = None
    """Cancels the reader, once it has been started."""
    handling: bool = False
    releasing: bool = False
    owned: bool = True


class Consumer(Service):
    """One call to `Topic.consume`."""

    def __init__(
        self,
        topic: TopicCommands,
        group: str,
        handle: Callable[[Entry], object],
        session: Duration,
        start: str,
        options: StopOptions,
    ) -> None:
        super().__init__(topic.connection, f"the consumer of {topic.name}", handle, options)
        self._topic = topic
        self._group = topic.connection.encoder.name("group", group, GROUP_BYTES_MAX)
        self._name = uuid.uuid4().hex
        self._session = seconds("session", session, 1, SESSION_SECONDS_MAX)
        self._start_words = start_words(start)

        # The keys are pairs of shard and generation. A finished assignment is kept while the group
        # still lists it, because a T.JOIN reply may predate the assignment's release.
        self._assignments: dict[tuple[int, int], Assignment] = {}
        self._session_ends = -math.inf
        self._heartbeat_due = self._runtime.event()
        self._awaits_topic = False
        self._announced_stop = False
        self._drained = False
        self._leaving = False
        self._left = False

    # Membership

    async def _main(self) -> None:
        interval = min(HEARTBEAT_SECONDS, self._session / 4)
        try:
            while not self._leaving and not self._ended:
                self._heartbeat_due.clear()
                if self._stopping.is_set():
                    await self._drain()
                await self._join()
                await self._runtime.wait(self._heartbeat_due, interval)

            await self._leave()
        finally:
            self._drained = True
            self._left = True

    async def _send_membership(self, name: str, words: Words) -> Reply:
        # A silent node must leave time to try another one before the session expires.
        deadline = time.monotonic() + max(self._session / 3, 1)
        command = Command(name, self._topic.key, [self._group, self._name, *words])
        return await self._connection.send(command, deadline, lambda: self._leaving or self._ended)

    async def _join(self) -> None:
        words: Words = ["SESSION", round(self._session * 1000), *self._start_words]
        try:
            reply = await self._send_membership("T.JOIN", words)
        except RedisError as error:
            if is_missing_topic(error):
                if not self._awaits_topic:
                    log.warning(
                        "the topic %s does not exist; waiting for it to be created",
                        self._topic.name,
                    )
                self._awaits_topic = True
                self._assign([], -math.inf)

                # Every entry of the future topic is newer than this consumer.
                if self._start_words == start_words("latest"):
                    self._start_words = start_words("earliest")
            elif not is_transient(error):
                raise
            return

        self._awaits_topic = False
        self._assign(reply.value, reply.sent_at + self._session)

    def _assign(self, rows: list[Any], session_ends: float) -> None:
        """Updates the assignments to match the reply to a heartbeat."""
        listed = {}
        for row in rows:
            fields = as_dict(row)
            listed[fields[b"shard"], fields[b"generation"]] = fields

        with self._lock:
            for key, assignment in list(self._assignments.items()):
                if key not in listed:
                    self._lose(assignment)
                    if not assignment.handling:
                        del self._assignments[key]

            for key, fields in listed.items():
                if key not in self._assignments:
                    self._assignments[key] = Assignment(
                        shard=fields[b"shard"],
                        stream=fields[b"stream"],
                        generation=fields[b"generation"],
                        position=fields[b"position"].decode(),
                        ending=self._runtime.event(),
                    )

                # Another member is waiting for this shard.
                if fields[b"wanted"]:
                    self._assignments[key].ending.set()

            self._session_ends = session_ends
        self._changed.set()

    def _lose(self, assignment: Assignment) -> None:
        with self._lock:
            if assignment.owned and not assignment.releasing:
                log.warning(
                    "%s has lost shard %d, whose next owner repeats the entries "
                    "since the last commit",
                    self._label,
                    assignment.shard,
                )
            assignment.owned = False
            assignment.ending.set()

    async def _drain(self) -> None:
        """Keeps the group from assigning released shards to this member again."""
        try:
            await self._send_membership("T.DRAIN", [])
        except RedisError as error:
            # The stop continues if the command is rejected, for example because the topic is gone.
            if is_transient(error):
                return
        self._drained = True
        self._changed.set()

    async def _leave(self) -> None:
        try:
            await self._report(Command("T.LEAVE", self._topic.key, [self._group, self._name]))
        except RedisError as error:
            if not is_gone(error):
                log.warning("%s could not leave its group: %s", self._label, error)

    # Supervising

    def _advance(self, now: float) -> float:
        stopping = self._stopping.is_set()
        if stopping and not self._announced_stop:
            self._announced_stop = True
            self._heartbeat_due.set()

        # A shard can come back while a handler from its previous assignment is still running.
        busy = {each.shard for each in self._assignments.values() if each.handling}

        # Start the readers of new assignments, and collect the assignments that have ended.
        finished = []
        for assignment in self._assignments.values():
            if stopping:
                assignment.ending.set()
            if not assignment.ending.is_set():
                if assignment.cancel is None and assignment.shard not in busy:
                    assignment.cancel = self._handlers.spawn(self._guard(self._read(assignment)))
            elif assignment.owned and not assignment.handling and not assignment.releasing:
                finished.append(assignment)

        # Before T.DRAIN, the group could assign a released shard to this member again.
        if finished and (self._drained or not stopping):
            for assignment in finished:
                assignment.releasing = True
            self._spawn(self._release(finished))

        if stopping and not self._leaving and not self._holds_shards():
            self._leaving = True
            self._heartbeat_due.set()
        return math.inf

    async def _release(self, assignments: list[Assignment]) -> None:
        try:
            await self._report(self._positions("T.RELEASE", assignments))
        except RedisError as error:
            if is_transient(error):
                # The supervisor tries again, because the heartbeats would keep the shards forever.
                for assignment in assignments:
                    assignment.releasing = False
                return
            if not is_gone(error):
                self._fail(error)

        for assignment in assignments:
            assignment.owned = False

    def _abort(self) -> None:
        for assignment in self._assignments.values():
            assignment.ending.set()
            if assignment.handling and assignment.cancel is not None:
                log.warning(
                    "%s gives up on an unfinished entry of shard %d", self._label, assignment.shard
                )
                assignment.handling = False
                assignment.cancel()

    def _holds_shards(self) -> bool:
        return any(assignment.owned for assignment in self._assignments.values())

    def _is_handling(self) -> bool:
        return any(assignment.handling for assignment in self._assignments.values())

    def _is_settled(self) -> bool:
        return self._left and not self._holds_shards()

    # Reading

    async def _read(self, assignment: Assignment) -> None:
        while not assignment.ending.is_set() and not self._should_stop():
            committed = assignment.position
            entries = await self._fetch(assignment)
            pause = await self._process(assignment, entries)

            if assignment.position != committed:
                await self._commit(assignment)
            if pause:
                await self._runtime.wait(assignment.ending, pause)

    async def _fetch(self, assignment: Assignment) -> list[Entry]:
        words: Words = [assignment.position, "COUNT", FETCH_ENTRIES, "BLOCK", FETCH_WAIT_MS]
        command = Command("T.FETCH", assignment.stream, words, FETCH_WAIT_MS / 1000)
        try:
            reply = await self._connection.send(command, math.inf, assignment.ending.is_set)
        except RedisError as error:
            if is_missing_topic(error):
                # The shard has been deleted, so its position means nothing in a new topic.
                assignment.ending.set()
                self._changed.set()
            elif not is_transient(error):
                raise
            await self._runtime.wait(assignment.ending, RETRY_SECONDS)
            return []

        stream = assignment.stream.decode(errors="replace")
        return [
            Entry(stream, entry_id.decode(), as_dict(fields), key, deleted=not fields)
            for entry_id, key, fields in reply.value
        ]

    async def _process(self, assignment: Assignment, entries: list[Entry]) -> float:
        """Handles entries in order, and returns how many seconds to pause before the next fetch."""
        commit_at = time.monotonic() + COMMIT_SECONDS
        for entry in entries:
            with self._lock:
                if assignment.ending.is_set() or self._should_stop():
                    return 0
                if time.monotonic() > commit_at:
                    return 0
                if time.monotonic() >= self._session_ends:
                    # The session may have expired, so the reader waits for the next heartbeat.
                    return POLL_SECONDS
                assignment.handling = True

            is_done = False
            try:
                await self._invoke(entry)
                is_done = True
            except HandlerError:
                raise
            except (Exception, CancelledError) as error:
                verdict = find_verdict(error)
                if isinstance(verdict, RetryAfter):
                    return verdict.delay

                is_done = isinstance(verdict, Permanent)
                if assignment.handling:
                    result = "is skipped" if is_done else "will be retried"
                    log.exception(
                        "entry %s of %s has failed, and %s", entry.id, entry.stream, result
                    )
                if not is_done:
                    return RETRY_SECONDS
            finally:
                with self._lock:
                    # `_abort` clears the flag, after which the handler's result does not count.
                    if is_done and assignment.handling:
                        assignment.position = entry.id
                    assignment.handling = False
                if assignment.ending.is_set():
                    self._changed.set()
        return 0

    async def _commit(self, assignment: Assignment) -> None:
        # The release of a shard includes its final commit.
        while not assignment.ending.is_set():
            command = self._positions("T.COMMIT", [assignment])
            try:
                reply = await self._report(command, assignment.ending.is_set)
            except RedisError as error:
                if is_transient(error):
                    continue
                if not is_gone(error):
                    raise
                self._lose(assignment)
                continue

            if reply.value == [0]:
                self._lose(assignment)
            return

    def _positions(self, name: str, assignments: list[Assignment]) -> Command:
        words: Words = [self._group]
        for assignment in assignments:
            words += [assignment.shard, assignment.generation, assignment.position]
        return Command(name, self._topic.key, words)


def start_words(start: object) -> Words:
    if not isinstance(start, str):
        raise wrong_type("start", "a str", start)
    if start == "earliest":
        return []
    if start == "latest":
        return ["START", "$"]
    if not re.fullmatch(r"[0-9]+(-[0-9]+)?", start):
        raise ValueError(f"start must be 'earliest', 'latest' or the id of an entry, not {start!r}")
    return ["START", start]


def is_gone(error: Exception) -> bool:
    """Returns whether the topic or the consumer group has been deleted."""
    return is_missing_topic(error) or str(error).startswith("NOGROUP")
