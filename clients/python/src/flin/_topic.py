"""Topics: the producer and the consumer group member."""

import time
import uuid
from collections import deque
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from threading import Event
from typing import Any

from ._connection import WAIT_MS, Argument, Connection, as_dict, log, milliseconds, stop_event

SHARDS_MAX = 256
ENTRIES_AT_A_TIME = 100
HEARTBEAT = 1.0
"""Seconds between heartbeats, between commits on a busy shard, and between retries of an entry."""


@dataclass(frozen=True)
class Entry:
    """An entry in a topic."""

    stream: str
    """The shard that holds the entry."""
    id: str
    fields: Mapping[bytes, bytes]


class Topic:
    """A handle to a topic, returned by `Client.topic`."""

    def __init__(self, connection: Connection, name: str) -> None:
        self._connection = connection
        self.name = name
        # A producer sends one entry at a time, so each concurrent publish borrows its own producer.
        self._idle_producers: deque[tuple[str, int]] = deque()

    def create(self, shards: int, *, max_length: int = 0, retention: float = 0) -> None:
        """Creates the topic if it does not exist.

        The limits apply to each shard. `retention` is in seconds.
        """
        retention_ms = milliseconds(retention) if retention else 0
        self._connection.send(
            "T.CREATE", self.name, shards, "MAX-LENGTH", max_length, "RETENTION-MS", retention_ms
        )

    def publish(self, key: bytes | str, fields: Mapping[str, bytes | str | int]) -> None:
        """Adds an entry only once, even if a failover forces a retry.

        Entries with the same `key` stay in order.
        """
        try:
            producer, sequence = self._idle_producers.pop()
        except IndexError:
            producer, sequence = uuid.uuid4().hex, 1
        words = [word for pair in fields.items() for word in pair]
        try:
            self._connection.send("T.PUBLISH", self.name, key, "ONCE", producer, sequence, *words)
        finally:
            self._idle_producers.append((producer, sequence + 1))

    def consume(self, group: str, handle: Callable[[Entry], object], *, stop: Event | None = None) -> None:
        """Joins `group` and calls `handle` for each entry in this member's shards.

        The method keeps running through failovers. Each shard has its own thread, which handles the
        shard's entries in order. If `handle` raises, the same entry is retried one second later. On
        SIGTERM or SIGINT, or when `stop` is set, the method releases its shards and returns.
        """
        with stop_event(stop) as event:
            Member(self._connection, self.name, group, handle).run(event)


@dataclass
class Share:
    """The state of a shard while this member owns it."""

    shard: int
    stream: str
    generation: int
    position: str
    """The id of the last processed entry."""
    ending: Event = field(default_factory=Event)


class Member:
    def __init__(self, connection: Connection, topic: str, group: str, handle: Callable[[Entry], object]):
        self._connection = connection
        self._group: list[Argument] = [topic, group]
        self._name = uuid.uuid4().hex
        self._handle = handle
        # A finished share is kept while the group still lists it, because a T.JOIN reply may
        # predate the share's release.
        self._shares: dict[tuple[int, int], tuple[Share, Future[None]]] = {}

    def run(self, stop: Event) -> None:
        with ThreadPoolExecutor(2 * SHARDS_MAX, "flin-shard") as pool:
            try:
                while not stop.is_set():
                    self._join(pool, stop)
                    stop.wait(HEARTBEAT)
            finally:
                for share, _ in self._shares.values():
                    share.ending.set()
            # Keep the session alive until the last entry has been processed.
            while not all(reader.done() for _, reader in self._shares.values()):
                self._connection.send("T.JOIN", *self._group, self._name)
                time.sleep(HEARTBEAT / 4)
        self._connection.send("T.LEAVE", *self._group, self._name)

    def _join(self, pool: ThreadPoolExecutor, stop: Event) -> None:
        reply: list[Any] = self._connection.send("T.JOIN", *self._group, self._name, until=stop) or []
        owned = {(it[b"shard"], it[b"generation"]): it for it in map(as_dict, reply)}
        for (shard, generation), it in owned.items():
            if (shard, generation) not in self._shares:
                share = Share(shard, it[b"stream"].decode(), generation, it[b"position"].decode())
                self._shares[shard, generation] = share, pool.submit(self._read, share)

        for key, (share, reader) in list(self._shares.items()):
            if key not in owned or owned[key][b"wanted"]:
                share.ending.set()
            if reader.done():
                reader.result()
                if key not in owned:
                    del self._shares[key]

    def _read(self, share: Share) -> None:
        send, ending = self._connection.send, share.ending
        while not ending.is_set():
            range_ = ["(" + share.position, "+", "COUNT", str(ENTRIES_AT_A_TIME)]
            if entries := send("XRANGE", share.stream, *range_, until=ending):
                self._process(share, entries)
                if send("T.COMMIT", *self._position(share), until=ending) == [0]:
                    return
            else:
                # The reply's format depends on the redis-py version, so XREAD is only used to wait
                # for entries.
                send(
                    "XREAD",
                    "COUNT",
                    1,
                    "BLOCK",
                    WAIT_MS,
                    "STREAMS",
                    share.stream,
                    share.position,
                    until=ending,
                )
        send("T.RELEASE", *self._position(share))

    def _process(self, share: Share, entries: list[Any]) -> None:
        """Handles entries in order until it is time to commit."""
        deadline = time.monotonic() + HEARTBEAT
        for id, fields in entries:
            if share.ending.is_set() or time.monotonic() > deadline:
                return
            try:
                self._handle(Entry(share.stream, id.decode(), fields))
            except Exception:
                log.exception("entry %s of %s has failed, and is tried again", id.decode(), share.stream)
                share.ending.wait(HEARTBEAT)
                return
            share.position = id.decode()

    def _position(self, share: Share) -> list[Argument]:
        return [*self._group, share.shard, share.generation, share.position]
