"""The queue commands behind both interfaces."""

import time
from collections.abc import Mapping

from redis import RedisError

from ._arguments import Words, batches, integer, items
from ._connection import PAUSE_SECONDS_MAX, Command, Connection
from ._errors import batch_error, is_transient
from ._messages import (
    Lengths,
    Message,
    MessageInfo,
    PushResult,
    add_words,
    needs_add,
    parse_info,
    parse_lengths,
    parse_result,
    push_words,
)
from ._settings import Settings, parse_settings, setting_words


class QueueCommands:
    """Implements the methods that `flin.Queue` documents."""

    def __init__(self, connection: Connection, name: str) -> None:
        self.connection = connection
        self.name = name
        self.key = connection.encoder.name("the queue's name", name)
        self._encoder = connection.encoder

    async def push(self, message: Message) -> int:
        if needs_add(message):
            return (await self.add(message)).number

        command = Command("Q.PUSH", self.key, push_words(self._encoder, message))
        return int((await self.connection.call(command))[0])

    async def add(self, message: Message) -> PushResult:
        [result] = await self._add([add_words(self._encoder, message)])
        if isinstance(result, Exception):
            raise result
        return result

    async def push_many(self, messages: object) -> list[PushResult]:
        encoded = []
        for item in items("messages", messages):
            if isinstance(item, Message):
                message = item
            else:
                message = Message(self._encoder.data("payload", item))
            encoded.append(add_words(self._encoder, message))

        results: list[PushResult | Exception] = []
        for batch in batches(encoded):
            latest = await self._add(batch)
            results += latest

            # Later messages could overtake a failed one in its group, so they are not sent.
            if any(isinstance(result, Exception) for result in latest):
                raise batch_error(results, len(encoded))
        return [result for result in results if isinstance(result, PushResult)]

    async def _add(self, batch: list[Words]) -> list[PushResult | Exception]:
        """Sends one Q.ADD, and retries the messages whose shards were unavailable."""
        deadline = self.connection.deadline()
        results: dict[int, PushResult | Exception] = {}
        pending = list(range(len(batch)))

        while True:
            words: Words = []
            for index in pending:
                words += batch[index]

            try:
                replies = await self.connection.call(Command("Q.ADD", self.key, words), deadline)
            except RedisError as error:
                replies = [error] * len(pending)

            for index, reply in zip(pending, replies, strict=True):
                results[index] = parse_result(reply)

            pending = [index for index in pending if is_transient(results[index])]
            if not pending or time.monotonic() + 2 * PAUSE_SECONDS_MAX >= deadline:
                return list(results.values())
            await self.connection.sleep(PAUSE_SECONDS_MAX)

    async def remove(self, number: int) -> bool:
        command = Command("Q.REMOVE", self.key, [integer("number", number)])
        return bool(await self.connection.call(command))

    async def find(self, id: object) -> MessageInfo | None:
        command = Command("Q.FIND", self.key, [self._encoder.name("id", id)])
        reply = await self.connection.call(command)
        return None if reply is None else parse_info(reply)

    async def cancel(self, id: object) -> bool:
        command = Command("Q.CANCEL", self.key, [self._encoder.name("id", id)])
        return bool(await self.connection.call(command))

    async def configure(self, changes: Mapping[str, object]) -> None:
        command = Command("Q.CONFIG", self.key, setting_words(self._encoder, changes))
        await self.connection.call(command)

    async def settings(self) -> Settings:
        return parse_settings(await self.connection.call(Command("Q.CONFIG", self.key)))

    async def lengths(self) -> Lengths:
        return parse_lengths(await self.connection.call(Command("Q.LEN", self.key)))
