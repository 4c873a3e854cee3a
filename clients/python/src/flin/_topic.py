"""The topic commands behind both interfaces."""

from collections.abc import Sequence

from redis import RedisError

from ._arguments import (
    Duration,
    Words,
    batches,
    flag,
    integer,
    items,
    milliseconds,
    within_limit,
    wrong_type,
)
from ._connection import Command, Connection
from ._errors import batch_error
from ._producer import Producer
from ._runtime import Local

SHARDS_MAX = 256


class TopicCommands:
    """Implements the methods that `flin.Topic` documents."""

    def __init__(self, connection: Connection, name: str) -> None:
        self.connection = connection
        self.name = name
        self.key = connection.encoder.name("the topic's name", name)
        self._encoder = connection.encoder
        self._producer = Local(connection.runtime, lambda: Producer(connection, name, self.key))

    async def create(
        self, shards: int, max_length: int, retention: Duration, max_bytes: int, compact: bool
    ) -> None:
        words: Words = [integer("shards", shards, 1, SHARDS_MAX)]
        words += ["MAX-LENGTH", integer("max_length", max_length)]
        words += ["RETENTION-MS", milliseconds("retention", retention)]
        words += ["MAX-BYTES", integer("max_bytes", max_bytes)]
        words += ["COMPACT", int(flag("compact", compact))]
        await self.connection.call(Command("T.CREATE", self.key, words))

    async def publish(self, key: object, fields: object) -> None:
        await self._producer.get().publish([self._entry_words(key, fields)])

    async def publish_many(self, entries: object) -> None:
        encoded = []
        for entry in items("entries", entries):
            if isinstance(entry, str | bytes) or not isinstance(entry, Sequence) or len(entry) != 2:
                raise wrong_type("an entry", "a pair of key and fields", entry)
            encoded.append(self._entry_words(entry[0], entry[1]))

        published = 0
        for batch in batches(encoded):
            try:
                await self._producer.get().publish(batch)
            except RedisError as error:
                results = [True] * published + [error] * len(batch)
                raise batch_error(results, len(encoded)) from error
            published += len(batch)

    async def delete_key(self, key: object) -> None:
        await self._producer.get().publish([["ENTRY", self._encoder.name("key", key), 0]])

    def _entry_words(self, key: object, fields: object) -> Words:
        pairs = self._encoder.pairs("fields", fields)
        if not pairs:
            raise ValueError("an entry needs at least one field; to delete a key, call delete_key")

        encoded_key = b"" if key is None else self._encoder.data("key", key)
        words: Words = ["ENTRY", encoded_key, len(pairs)]
        for name, value in pairs:
            words += [name, value]
        return within_limit("the entry", words)
