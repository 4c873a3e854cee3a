"""The asyncio interface. The blocking interface documents the behaviour that both share."""

from __future__ import annotations

from asyncio import Event
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from redis.asyncio import Redis, RedisCluster

from .._arguments import Data, Duration, Name
from .._base_client import BaseClient
from .._connection import TIMEOUT_SECONDS, Connection
from .._consumer import SESSION_SECONDS, Consumer, Entry
from .._job import BaseJob
from .._messages import Lengths, Message, MessageInfo, MessageOptions, PushResult
from .._queue import QueueCommands
from .._service import StopOptions
from .._settings import SettingChanges, Settings
from .._topic import TopicCommands
from .._worker import Worker
from ._runtime import AsyncioRuntime

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack


@dataclass(frozen=True, eq=False)
class Job(BaseJob):
    """A message that is leased to a worker."""

    lost: Event = field(default_factory=Event, repr=False)
    """Set when the job no longer belongs to this worker, which then cancels the handler."""
    stopping: Event = field(default_factory=Event, repr=False)
    """Set when the worker begins to shut down. The job may still finish."""


class Client(BaseClient):
    """Provides queues and topics, like `flin.Client`. It may be created before the event loop."""

    _redis_class = Redis
    _runtime_class = AsyncioRuntime

    def __init__(self, redis: Redis | RedisCluster, *, timeout: Duration = TIMEOUT_SECONDS) -> None:
        if not isinstance(redis, Redis | RedisCluster):
            raise TypeError(
                "flin.asyncio.Client needs a Redis or RedisCluster from redis.asyncio, "
                f"not {type(redis)}; "
                "use flin.Client for a blocking client, or Client.from_url for a URL"
            )

        super().__init__(redis, timeout=timeout)
        self.redis = redis
        self._topics: dict[str, Topic] = {}

    def queue(self, name: str) -> Queue:
        """Returns the queue with this name. Pushing the first message creates the queue."""
        return Queue(self._connection, name)

    def topic(self, name: str) -> Topic:
        """Returns the topic with this name, which has to be created before it is published to."""
        return self._topics.get(name) or self._topics.setdefault(
            name, Topic(self._connection, name)
        )

    async def close(self) -> None:
        """Closes the connections, and asks running workers and consumers to stop.

        Later calls raise `RuntimeError`. `Client.redis` is only closed if `from_url` created it.
        """
        await self._connection.close()
        if self._owned_pool is not None:
            await self._owned_pool.disconnect()

    async def aclose(self) -> None:
        """The same as `close`, under the name that `contextlib.aclosing` expects."""
        await self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Queue:
    """A handle to a queue, like `flin.Queue`. A cancelled call may still take effect."""

    def __init__(self, connection: Connection, name: str) -> None:
        self.name = name
        self._commands = QueueCommands(connection, name)

    async def push(self, payload: Data, **options: Unpack[MessageOptions]) -> int:
        """Adds a message once, and returns its number. `Message` describes the options."""
        return await self._commands.push(Message(payload, **options))

    async def add(self, payload: Data, **options: Unpack[MessageOptions]) -> PushResult:
        """Like `push`, but also says whether the message was a duplicate or replaced another."""
        return await self._commands.add(Message(payload, **options))

    async def push_many(self, messages: Iterable[Message | Data]) -> list[PushResult]:
        """Adds messages in order. If some are not accepted, a `BatchError` says which."""
        return await self._commands.push_many(messages)

    async def remove(self, number: int) -> bool:
        """Removes a message that is not leased."""
        return await self._commands.remove(number)

    async def find(self, id: Name) -> MessageInfo | None:
        """Returns the message that was pushed with this `id`, or None."""
        return await self._commands.find(id)

    async def cancel(self, id: Name) -> bool:
        """Removes the message that was pushed with this `id`. A running job loses its lease."""
        return await self._commands.cancel(id)

    async def pause(self) -> None:
        """Stops deliveries to all workers. Running jobs and pushes continue."""
        await self.configure(paused=True)

    async def resume(self) -> None:
        """Resumes deliveries after `pause`."""
        await self.configure(paused=False)

    async def configure(self, **settings: Unpack[SettingChanges]) -> None:
        """Changes the given settings, which are named like the fields of `Settings`."""
        await self._commands.configure(settings)

    async def settings(self) -> Settings:
        """Returns the queue's settings."""
        return await self._commands.settings()

    async def lengths(self) -> Lengths:
        """Returns the number of messages in each state."""
        return await self._commands.lengths()

    async def work(
        self,
        handle: Callable[[Job], Awaitable[object]],
        *,
        concurrency: int = 1,
        lease: Duration | None = None,
        timeout: Duration | None = None,
        stop: Event | None = None,
        signals: bool | None = None,
        shutdown_timeout: Duration | None = None,
    ) -> None:
        """Awaits `handle` for each message in up to `concurrency` tasks, like `flin.Queue.work`.

        A handler is cancelled when `Job.lost` is set, and `Job.lost_reason` then says why. It must
        not block the event loop, because the leases are renewed on that loop.

        Cancelling this method cancels the handlers and gives their jobs back. To let them finish,
        set `stop` instead. Inside a web server, pass `stop` or `signals=False`.
        """
        options = StopOptions(stop, signals, shutdown_timeout)
        await Worker(self._commands, Job, handle, concurrency, lease, timeout, options).run()


class Topic:
    """A handle to a topic, like `flin.Topic`. A cancelled call may still take effect."""

    def __init__(self, connection: Connection, name: str) -> None:
        self.name = name
        self._commands = TopicCommands(connection, name)

    async def create(
        self,
        shards: int,
        *,
        max_length: int = 0,
        retention: Duration = 0,
        max_bytes: int = 0,
        compact: bool = False,
    ) -> None:
        """Creates the topic if it does not exist. The limits apply to each shard."""
        await self._commands.create(shards, max_length, retention, max_bytes, compact)

    async def publish(self, key: Data | None, fields: Mapping[str, Data]) -> None:
        """Adds an entry once. Concurrent calls share requests, and each key keeps its order."""
        await self._commands.publish(key, fields)

    async def publish_many(self, entries: Iterable[tuple[Data | None, Mapping[str, Data]]]) -> None:
        """Adds pairs of key and fields in order. If some fail, a `BatchError` says which."""
        await self._commands.publish_many(entries)

    async def delete_key(self, key: Name) -> None:
        """Publishes a deletion marker, which replaces the key's entry in a compacted topic."""
        await self._commands.delete_key(key)

    async def consume(
        self,
        group: str,
        handle: Callable[[Entry], Awaitable[object]],
        *,
        session: Duration = SESSION_SECONDS,
        start: str = "earliest",
        stop: Event | None = None,
        signals: bool | None = None,
        shutdown_timeout: Duration | None = None,
    ) -> None:
        """Joins `group` and awaits `handle` for each entry, like `flin.Topic.consume`.

        Each shard has its own task. Cancelling this method cancels the handlers and releases the
        shards. To let the handlers finish, set `stop` instead.
        """
        options = StopOptions(stop, signals, shutdown_timeout)
        await Consumer(self._commands, group, handle, session, start, options).run()
