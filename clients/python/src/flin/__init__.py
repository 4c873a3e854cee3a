"""Producers, workers and topic consumers for Flin. For everything else, use `Client.redis`."""

from typing import Any

from redis import Redis, RedisCluster

from ._connection import Connection
from ._queue import Job, Queue
from ._topic import Entry, Topic

__all__ = ["Client", "Entry", "Job", "Queue", "Topic"]


class Client:
    """Provides queues and topics on top of a redis-py client. Threads may share a `Client`.

    The redis-py client's `socket_timeout` must be longer than one second.
    """

    def __init__(self, redis: Redis | RedisCluster) -> None:
        if redis.get_encoder().decode_responses:
            raise ValueError("payloads are bytes: use a client without decode_responses")
        self.redis = redis
        self._connection = Connection(redis)

    @classmethod
    def from_url(cls, url: str, **options: Any) -> "Client":
        """Connects to a URL such as `rediss://:password@host:6380`. Options go to redis-py."""
        return cls(Redis.from_url(url, **{"socket_timeout": 15, **options}))

    def queue(self, name: str) -> Queue:
        """Returns the queue with this name. Pushing the first message creates the queue."""
        return Queue(self._connection, name)

    def topic(self, name: str) -> Topic:
        """Returns the topic with this name.

        Reuse the result, because it tracks the sequence numbers that deduplicate retries.
        """
        return Topic(self._connection, name)
