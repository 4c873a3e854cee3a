import asyncio
import os
import signal
import subprocess
import sys
import threading
import uuid
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import redis
from harness import URL, Relay, Synchronous

import flin
import flin.asyncio


@pytest.fixture(scope="session")
def node() -> Iterator[Callable[..., Any]]:
    """Sends a command without the package."""
    with redis.Redis.from_url(URL, protocol=2, socket_timeout=30) as client:
        yield client.execute_command


@pytest.fixture
def name(node: Callable[..., Any]) -> Iterator[str]:
    name = f"python-{uuid.uuid4().hex}"
    yield name
    for key in (name, f"{name}-events"):
        node("T.DELETE" if node("TYPE", key) == b"topic" else "Q.DELETE", key)


@pytest.fixture(scope="session")
def loop() -> Iterator[asyncio.AbstractEventLoop]:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    yield loop
    loop.call_soon_threadsafe(loop.stop)


@pytest.fixture(params=["blocking", "asyncio"])
def connect(
    request: pytest.FixtureRequest, loop: asyncio.AbstractEventLoop
) -> Iterator[Callable[..., Any]]:
    """Connects with each interface in turn."""
    clients = []

    def connect(url: Any = URL, *, cluster: bool = False, **options: Any) -> Any:
        package, library = (
            (flin, redis) if request.param == "blocking" else (flin.asyncio, redis.asyncio)
        )
        if cluster:
            client = package.Client(library.RedisCluster.from_url(url, **options))
        else:
            client = package.Client.from_url(url, **options)
        clients.append(client if package is flin else Synchronous(client, loop))
        return clients[-1]

    yield connect
    for client in clients:
        client.close()


@pytest.fixture
def queue(name: str, connect: Callable[..., Any]) -> flin.Queue:
    return connect().queue(name)


@pytest.fixture
def topic(name: str, connect: Callable[..., Any]) -> flin.Topic:
    return connect().topic(name)


@pytest.fixture
def relay() -> Iterator[Relay]:
    relay = Relay()
    yield relay
    relay.close()


class Program(subprocess.Popen[bytes]):
    """A Python process whose output goes to a file."""

    log: Path

    def output(self) -> str:
        return self.log.read_text()


@pytest.fixture
def start(name: str, tmp_path: Path) -> Iterator[Callable[..., Program]]:
    """Starts Python with the given arguments, and passes the test's queue or topic as `NAME`."""
    programs: list[Program] = []

    def start(*arguments: str, **options: Any) -> Program:
        log = tmp_path / f"{len(programs)}.log"
        with log.open("w") as output:
            program = Program(
                [sys.executable, "-Bu", *arguments],
                env={**os.environ, "NAME": name},
                cwd=Path(__file__).with_name("apps"),
                stdout=output,
                stderr=output,
                start_new_session=True,
                **options,
            )
        program.log = log
        programs.append(program)
        return program

    yield start
    for program in programs:
        with suppress(ProcessLookupError):
            os.killpg(program.pid, signal.SIGKILL)
        program.wait()
        print(program.output())
