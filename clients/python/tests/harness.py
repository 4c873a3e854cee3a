"""Runs the same test against both interfaces, and injects network faults."""

import asyncio
import inspect
import os
import socket
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

import flin.asyncio

URL = os.environ["FLIN_URL"]
PATIENCE_SECONDS = 30


def eventually(condition: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.01)
    return result


def url_with_port(port: int, host: str = "127.0.0.1") -> str:
    parts = urlsplit(URL)
    credentials, separator, _ = parts.netloc.rpartition("@")
    return parts._replace(netloc=f"{credentials}{separator}{host}:{port}").geturl()


class Synchronous:
    """Presents an object of `flin.asyncio` as its blocking counterpart."""

    def __init__(self, target: Any, loop: asyncio.AbstractEventLoop) -> None:
        self._target = target
        self._loop = loop

    def __getattr__(self, name: str) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            converted = [on_thread(each) if callable(each) else each for each in arguments]
            result = getattr(self._target, name)(*converted, **options)
            if inspect.iscoroutine(result):
                return asyncio.run_coroutine_threadsafe(result, self._loop).result()
            assert isinstance(result, flin.asyncio.Queue | flin.asyncio.Topic)
            return Synchronous(result, self._loop)

        return call


def on_thread(handle: Callable[[Any], Any]) -> Callable[[Any], Any]:
    return lambda argument: asyncio.wrap_future(in_background(handle, argument))


def in_background(function: Callable[..., Any], *arguments: Any, **options: Any) -> Future[Any]:
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(function(*arguments, **options))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


class Running:
    """A worker or a consumer that runs for the duration of a `with` block."""

    def __init__(self, method: Callable[..., None], *arguments: Any, **options: Any) -> None:
        self.stop = threading.Event()
        self.result = in_background(method, *arguments, stop=self.stop, **options)

    def __enter__(self) -> "Running":
        return self

    def __exit__(self, *_: object) -> None:
        self.stop.set()
        self.result.result(PATIENCE_SECONDS)


class Relay:
    """Forwards connections to the node, and can drop, replace or hold back its replies."""

    def __init__(self) -> None:
        self.silent = False
        self.requests: list[bytes] = []
        self.lose_reply_to: bytes | None = None
        """Closes the connection instead of replying to the next request that contains this."""
        self.reject: Callable[[bytes], bytes | None] = lambda _: None
        """Returns a reply to send without forwarding the request."""
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets = [self._listener]
        self.addresses: set[str] = set()
        """The addresses that the node sees for the relay's connections."""
        self.url = url_with_port(self._listener.getsockname()[1])
        in_background(self._accept)

    def count(self, word: bytes) -> int:
        return sum(word in request for request in list(self.requests))

    def close(self) -> None:
        for each in list(self._sockets):
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()

    def _accept(self) -> None:
        while True:
            client, _ = self._listener.accept()
            node = socket.create_connection((urlsplit(URL).hostname, urlsplit(URL).port))
            self._sockets += [client, node]
            self.addresses.add("{}:{}".format(*node.getsockname()))
            doomed = threading.Event()
            in_background(self._forward_requests, client, node, doomed)
            in_background(self._forward_replies, client, node, doomed)

    def _forward_requests(
        self, client: socket.socket, node: socket.socket, doomed: threading.Event
    ) -> None:
        while data := client.recv(1 << 20):
            self.requests.append(data)
            if self.lose_reply_to is not None and self.lose_reply_to in data:
                self.lose_reply_to = None
                doomed.set()

            if reply := self.reject(data):
                client.sendall(reply)
            elif not self.silent:
                node.sendall(data)

    def _forward_replies(
        self, client: socket.socket, node: socket.socket, doomed: threading.Event
    ) -> None:
        while data := node.recv(1 << 20):
            if doomed.is_set():
                client.shutdown(socket.SHUT_RDWR)
            elif not self.silent:
                client.sendall(data)
