"""Producers, workers and topic consumers for Flin. For everything else, use `Client.redis`."""

from typing import Any

from redis import Redis, RedisCluster

from ._connection import Connection
from ._queue import Job, Queue
from ._topic import Entry, Topic

__all__ = ["Client", "Entry", "Job", "Queue", "Topic"]


class Client:
    """The queues and topics behind a client of redis-py, which threads may share.

    Its `socket_timeout` must be longer than a second.
    """

    def __init__(self, redis: Redis | RedisCluster) -> None:
        if redis.get_encoder().decode_responses:
            raise ValueError("payloads are bytes: use a client without decode_responses")
        self.redis = redis
        self._connection = Connection(redis)

    @classmethod
    def from_url(cls, url: str, **options: Any) -> "Client":
        """Connects to a URL such as `rediss://:password@host:6380`, with the options of redis-py."""
        return cls(Redis.from_url(url, **{"socket_timeout": 15, **options}))

    def queue(self, name: str) -> Queue:
        """The queue of this name. Its first message creates it."""
        return Queue(self._connection, name)

    def topic(self, name: str) -> Topic:
        """The topic of this name. Keep it, because it numbers its publications."""
        return Topic(self._connection, name)
