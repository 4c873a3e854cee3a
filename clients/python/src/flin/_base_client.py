"""The part of a client that is the same in the blocking and the asyncio interface."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from ._arguments import Duration
from ._connection import TIMEOUT_SECONDS, Connection
from ._nodes import split_urls
from ._runtime import Runtime

if TYPE_CHECKING:
    from typing_extensions import Self


class BaseClient:
    """Sets up a client's connection. Each interface supplies its redis-py class and its runtime."""

    _redis_class: ClassVar[Any]
    _runtime_class: ClassVar[Callable[[], Runtime]]

    def __init__(self, redis: Any, *, timeout: Duration = TIMEOUT_SECONDS) -> None:
        self._owned_pool: Any = None
        self._connection = Connection(type(self)._runtime_class(), redis, timeout)

    @classmethod
    def from_url(
        cls, url: str | Sequence[str], *, timeout: Duration = TIMEOUT_SECONDS, **options: Any
    ) -> Self:
        """Connects to a URL such as `rediss://:password@host:6380`. Options go to redis-py.

        Given a list of URLs, or several separated by commas, queues and topics move on to the next
        node when one fails. `Client.redis` only uses the first.
        """
        options = {"socket_timeout": 15, **options}
        first, *others = (cls._redis_class.from_url(each, **options) for each in split_urls(url))

        client = cls(first)
        client._owned_pool = first.connection_pool
        client._connection.set_timeout(timeout)
        client._connection.add_seeds(others)
        return client
