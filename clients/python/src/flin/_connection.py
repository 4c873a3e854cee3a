"""Sends commands, and retries them within a time limit while the cluster elects a leader."""

import logging
import math
import random
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from redis import exceptions

from ._arguments import Duration, Encoder, Word, Words, seconds, size
from ._errors import ends_connection, is_transient, log
from ._nodes import Node, Router, is_cluster, seeds_of
from ._runtime import Limiter, Local, Runtime

TIMEOUT_SECONDS = 30.0
"""The default time limit of a call, including its retries."""
ATTEMPT_SECONDS = 3.0
"""How long one attempt waits for a reply, beyond the time that the command blocks."""
SLOW_BYTES_PER_SECOND = 2 << 20
"""A large request gets extra time, on the assumption that it is sent at this rate."""
PAUSE_SECONDS_MAX = 0.4
WARNING_INTERVAL_SECONDS = 5.0
CONCURRENT_CALLS_MAX = 32


@dataclass(frozen=True)
class Reply:
    value: Any
    sent_at: float
    """A time on the monotonic clock before the successful attempt was executed."""
    retried: bool
    """Whether an earlier attempt may have been executed."""


@dataclass
class Command:
    """A command that is safe to retry. Its first argument is its key."""

    name: str
    key: bytes
    arguments: Sequence[Word] = ()
    blocks: float = 0
    """The number of seconds for which the server may hold the command."""
    retry_arguments: Sequence[Word] = ()
    """The arguments to append once an attempt has ended with an unknown outcome."""
    retried: bool = False

    def words(self) -> Words:
        words: Words = [self.name, self.key, *self.arguments]
        if self.retried:
            words += self.retry_arguments
        return words


class Connection:
    """A client's access to the cluster. Each command in flight has a socket to itself."""

    def __init__(self, runtime: Runtime, client: Any, timeout: Duration) -> None:
        encoder = client.get_encoder()
        if encoder.decode_responses:
            raise ValueError("payloads are bytes: use a client without decode_responses")

        self.runtime = runtime
        self.encoder = Encoder(encoder.encoding, encoder.encoding_errors)
        self.set_timeout(timeout)
        self.closed = False

        cluster = client if is_cluster(client) else None
        calls_max = CONCURRENT_CALLS_MAX
        if cluster is None:
            calls_max = min(calls_max, client.connection_pool.max_connections)

        self._seeds = seeds_of(client)
        self._router = Local(runtime, lambda: Router(self._seeds, cluster))
        self._calls = Local(runtime, lambda: Limiter(runtime, calls_max))
        self._warned_at = -math.inf

    def set_timeout(self, timeout: Duration) -> None:
        self._timeout = seconds("timeout", timeout, minimum=0.001)

    def add_seeds(self, clients: Sequence[Any]) -> None:
        """Adds nodes to fall back on. This has no effect after the first command."""
        for client in clients:
            self._seeds = self._seeds + seeds_of(client)

    def check_open(self) -> None:
        if self.closed:
            raise RuntimeError("the Flin client is closed")

    async def close(self) -> None:
        """Closes the idle sockets. Each of the others is closed when its command ends."""
        self.closed = True
        for socket in self._router.get().take_idle():
            await self.runtime.disconnect(socket)

    def deadline(self) -> float:
        """Returns the time by which a call that starts now has to end."""
        return time.monotonic() + self._timeout

    async def call(self, command: Command, deadline: float | None = None) -> Any:
        """Sends a command for the application, which may make any number of concurrent calls."""
        self.check_open()
        deadline = deadline or self.deadline()
        async with self._calls.get().turn(deadline):
            return (await self.send(command, deadline)).value

    async def send(
        self, command: Command, deadline: float, give_up: Callable[[], bool] = lambda: False
    ) -> Reply:
        """Retries `command` until `deadline`, or until `give_up` returns True.

        Raises the error of the last attempt.
        """
        router = self._router.get()
        patience = ATTEMPT_SECONDS + size(command.arguments) / SLOW_BYTES_PER_SECOND
        pause = 0.0
        timeouts = 0

        while True:
            node = router.route(command.key)
            sent_at = time.monotonic()

            # Repeated timeouts may be caused by a slow link, so the limit grows after every third.
            reply_timeout = patience * min(1 + timeouts // 3, 4)
            attempt_ends = min(sent_at + command.blocks + reply_timeout, deadline)

            try:
                if router.needs_discovery:
                    slots = await self._attempt(router, node, ["CLUSTER", "SLOTS"], attempt_ends)
                    router.discover(slots, node)
                value = await self._attempt(router, node, command.words(), attempt_ends)
                return Reply(value, sent_at, command.retried)
            except exceptions.RedisError as error:
                if not is_transient(error):
                    raise

                # After a redirect, the command has certainly not been executed.
                if not router.follow(command.key, error, node):
                    command.retried = True
                    if isinstance(error, exceptions.TimeoutError):
                        timeouts += 1
                    await self._avoid(router, node, command, error)

                if give_up() or time.monotonic() + pause >= deadline:
                    raise

            await self.sleep(pause * random.uniform(0.5, 1))
            pause = min(2 * pause + 0.025, PAUSE_SECONDS_MAX)

    async def sleep(self, duration: float) -> None:
        await self.runtime.wait(self.runtime.event(), duration)

    async def _attempt(self, router: Router, node: Node, words: Words, deadline: float) -> Any:
        socket = router.borrow(node)
        is_new = socket is None
        if socket is None:
            socket = node.open()

        reusable = False
        try:
            value = await self.runtime.exchange(
                socket, words, max(deadline - time.monotonic(), 0.001)
            )
            reusable = True
            return value
        except exceptions.ResponseError as error:
            # On a new connection, the error may have interrupted the handshake.
            reusable = not is_new and not ends_connection(error)
            raise
        except OSError as error:
            raise exceptions.ConnectionError(f"the connection to {node} failed: {error}") from error
        finally:
            if reusable and not self.closed:
                router.give_back(node, socket)
            else:
                await self.runtime.disconnect(socket)

    async def _avoid(self, router: Router, node: Node, command: Command, error: Exception) -> None:
        """Logs a failed attempt, and sends later commands to another node."""
        # An outage fails every command in flight, and one warning is enough for all of them.
        level = logging.DEBUG
        if time.monotonic() - self._warned_at > WARNING_INTERVAL_SECONDS:
            self._warned_at = time.monotonic()
            level = logging.WARNING
        log.log(level, "retrying %s, which failed on %s: %s", command.name, node, error)

        router.avoid(node)
        if not isinstance(error, exceptions.ResponseError):
            for socket in router.take_idle(node):
                await self.runtime.disconnect(socket)


def as_dict(reply: Any) -> dict[bytes, Any]:
    """Converts a RESP3 map, or a list of alternating names and values, to a dict."""
    if isinstance(reply, dict):
        return reply
    return dict(zip(reply[::2], reply[1::2], strict=True))
