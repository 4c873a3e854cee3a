"""The blocking interface."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from threading import Event
from typing import TYPE_CHECKING

from redis import Redis, RedisCluster

from ._arguments import Data, Duration, Name
from ._base_client import BaseClient
from ._connection import TIMEOUT_SECONDS, Connection
from ._consumer import SESSION_SECONDS, Consumer, Entry
from ._job import Job
from ._messages import Lengths, Message, MessageInfo, MessageOptions, PushResult
from ._queue import QueueCommands
from ._service import StopOptions
from ._settings import SettingChanges, Settings
from ._threads import ThreadRuntime, run
from ._topic import TopicCommands
from ._worker import Worker

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack


class Client(BaseClient):
    """Provides queues and topics. Threads may share a client, and it remains usable after a fork.

    The client opens its own connections with the address, credentials and TLS settings of `redis`.
    Each call retries through failovers for up to `timeout` seconds, and then raises a `RedisError`.
    """

    _redis_class = Redis
    _runtime_class = ThreadRuntime

    def __init__(self, redis: Redis | RedisCluster, *, timeout: Duration = TIMEOUT_SECONDS) -> None:
        if not isinstance(redis, Redis | RedisCluster):
            raise TypeError(
                f"flin.Client needs a redis.Redis or redis.RedisCluster, not {type(redis)}; "
                "use flin.asyncio.Client for redis.asyncio, or Client.from_url for a URL"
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

    def close(self) -> None:
        """Closes the connections, and asks running workers and consumers to stop.

        Later calls raise `RuntimeError`. `Client.redis` is only closed if `from_url` created it.
        """
        run(self._connection.close())
        if self._owned_pool is not None:
            self._owned_pool.disconnect()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Queue:
    """A handle to a queue, returned by `Client.queue`. Times are seconds or `timedelta`s."""

    def __init__(self, connection: Connection, name: str) -> None:
        self.name = name
        self._commands = QueueCommands(connection, name)

    def push(self, payload: Data, **options: Unpack[MessageOptions]) -> int:
        """Adds a message and returns its number. `Message` describes the options.

        The message is only added once, even if a failover forces a retry. If it is a duplicate, the
        result is the number of the original message.
        """
        return run(self._commands.push(Message(payload, **options)))

    def add(self, payload: Data, **options: Unpack[MessageOptions]) -> PushResult:
        """Like `push`, but also says whether the message was a duplicate or replaced another."""
        return run(self._commands.add(Message(payload, **options)))

    def push_many(self, messages: Iterable[Message | Data]) -> list[PushResult]:
        """Adds messages or plain payloads in order, and returns a result for each.

        The messages are sent up to 1,000 at a time, and each request has the client's time limit.
        If some are not accepted, a `BatchError` says which.
        """
        return run(self._commands.push_many(messages))

    def remove(self, number: int) -> bool:
        """Removes a message that is not leased.

        After a failover, this may return False even though it removed the message.
        """
        return run(self._commands.remove(number))

    def find(self, id: Name) -> MessageInfo | None:
        """Returns the message that was pushed with this `id`, or None."""
        return run(self._commands.find(id))

    def cancel(self, id: Name) -> bool:
        """Removes the message that was pushed with this `id`. If it is running, it loses its lease.

        After a failover, this may return False even though it removed the message.
        """
        return run(self._commands.cancel(id))

    def pause(self) -> None:
        """Stops deliveries to all workers. Running jobs and pushes continue."""
        self.configure(paused=True)

    def resume(self) -> None:
        """Resumes deliveries after `pause`."""
        self.configure(paused=False)

    def configure(self, **settings: Unpack[SettingChanges]) -> None:
        """Changes the given settings, which are named like the fields of `Settings`."""
        run(self._commands.configure(settings))

    def settings(self) -> Settings:
        """Returns the queue's settings."""
        return run(self._commands.settings())

    def lengths(self) -> Lengths:
        """Returns the number of messages in each state."""
        return run(self._commands.lengths())

    def work(
        self,
        handle: Callable[[Job], object],
        *,
        concurrency: int = 1,
        lease: Duration | None = None,
        timeout: Duration | None = None,
        stop: Event | None = None,
        signals: bool | None = None,
        shutdown_timeout: Duration | None = None,
    ) -> None:
        """Calls `handle` for each message on up to `concurrency` threads, even across failovers.

        If `handle` returns, the message is acknowledged. If it raises, the message is redelivered
        after the queue's retry delay. `RetryAfter` and `Permanent` override that. Returning an
        exception is the same as raising it.

        Leases are renewed, so `lease` only sets how long a crashed worker's jobs wait. It defaults
        to the queue's `visibility`. `timeout` limits jobs that have no time limit of their own.
        Python cannot interrupt a thread, so a long handler should watch `Job.lost`.

        On SIGTERM or SIGINT, or when `stop` is set, the method finishes the running jobs and
        returns. After `shutdown_timeout`, it gives them back instead. A second signal ends the
        process. The worker does not handle signals if `signals` is False, or if `stop` is given
        and `signals` is not True.
        """
        options = StopOptions(stop, signals, shutdown_timeout)
        run(Worker(self._commands, Job, handle, concurrency, lease, timeout, options).run())


class Topic:
    """A handle to a topic, returned by `Client.topic`. Times are seconds or `timedelta`s."""

    def __init__(self, connection: Connection, name: str) -> None:
        self.name = name
        self._commands = TopicCommands(connection, name)

    def create(
        self,
        shards: int,
        *,
        max_length: int = 0,
        retention: Duration = 0,
        max_bytes: int = 0,
        compact: bool = False,
    ) -> None:
        """Creates the topic if it does not exist.

        The limits apply to each shard. With `compact`, only the last entry for each key is kept.
        """
        run(self._commands.create(shards, max_length, retention, max_bytes, compact))

    def publish(self, key: Data | None, fields: Mapping[str, Data]) -> None:
        """Adds an entry only once, even if a failover forces a retry.

        Entries with the same `key` stay in order, and entries with an empty key or None are spread
        over the shards. Concurrent calls share requests.
        """
        run(self._commands.publish(key, fields))

    def publish_many(self, entries: Iterable[tuple[Data | None, Mapping[str, Data]]]) -> None:
        """Adds pairs of key and fields in order.

        The entries are sent up to 1,000 at a time, and each request has the client's time limit.
        If some are not accepted, a `BatchError` says which.
        """
        run(self._commands.publish_many(entries))

    def delete_key(self, key: Name) -> None:
        """Publishes a deletion marker, which replaces the key's entry in a compacted topic."""
        run(self._commands.delete_key(key))

    def consume(
        self,
        group: str,
        handle: Callable[[Entry], object],
        *,
        session: Duration = SESSION_SECONDS,
        start: str = "earliest",
        stop: Event | None = None,
        signals: bool | None = None,
        shutdown_timeout: Duration | None = None,
    ) -> None:
        """Joins `group` and calls `handle` for each entry in this member's shards.

        The method waits for the topic to exist, and keeps running through failovers. Each shard has
        its own thread, which handles the shard's entries in order. If `handle` raises, the same
        entry is retried one second later, or after the delay of a `RetryAfter`. After `Permanent`,
        the error is logged and the entry is skipped.

        A new group starts at `start`, which is "earliest", "latest" or the id of the entry to
        continue after. If the method had to wait for the topic, "latest" includes all its entries.
        The shards of a member that is silent for `session` pass to other members.

        The method releases its shards and returns under the same conditions as `Queue.work`.
        """
        options = StopOptions(stop, signals, shutdown_timeout)
        run(Consumer(self._commands, group, handle, session, start, options).run())
