"""Signals, forks and web servers, each in a process of its own."""

import signal
import socket
from collections.abc import Callable
from typing import Any
from urllib.request import ProxyHandler, build_opener

import pytest
from harness import PATIENCE_SECONDS, eventually

PRELUDE = """
import asyncio, multiprocessing, os, signal, sys, threading, time
import flin, flin.asyncio
url, name = os.environ["FLIN_URL"], os.environ["NAME"]
client = flin.Client.from_url(url)
"""

GRACEFUL = """
async def main():
    client = flin.asyncio.Client.from_url(url)
    async def handle(job):
        print("started")
        await job.stopping.wait()
    before = signal.getsignal(signal.SIGINT)
    consumer = client.topic(name + "-events").consume("g", handle)
    await asyncio.gather(client.queue(name).work(handle), consumer)
    assert signal.getsignal(signal.SIGINT) is before
    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL
asyncio.run(main())
"""

HANGING = """
client.queue(name).work(lambda job: (print("started"), threading.Event().wait()))
"""

FORKING_JOB = """
def handle(job):
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[600])
    child.start()
    child.terminate()
    child.join()
    print("child ended with", child.exitcode)
client.queue(name).work(handle)
"""

FORKING_PUBLISHER = """
topic = client.topic(name)
topic.create(1)
topic.publish("parent", {"n": 0})
for number in range(3):
    if os.fork() == 0:
        topic.publish("child", {"n": number})
        sys.exit()
    assert os.wait()[1] == 0
topic.publish("parent", {"n": 1})
"""


def test_signal_stops_every_worker_and_restores_the_handlers(
    name: str, node: Callable[..., Any], start: Callable[..., Any]
) -> None:
    node("Q.PUSH", name, "job")
    program = start("-c", PRELUDE + GRACEFUL)
    eventually(lambda: "started" in program.output())

    program.terminate()

    assert program.wait(PATIENCE_SECONDS) == 0
    assert not any(node("Q.LEN", name)[1::2])


def test_second_signal_ends_a_worker_whose_job_hangs(
    name: str, node: Callable[..., Any], start: Callable[..., Any]
) -> None:
    node("Q.PUSH", name, "job")
    program = start("-c", PRELUDE + HANGING)
    eventually(lambda: "started" in program.output())

    program.send_signal(signal.SIGINT)
    eventually(lambda: "received SIGINT" in program.output())
    program.send_signal(signal.SIGINT)

    assert program.wait(PATIENCE_SECONDS) == -signal.SIGINT


def test_job_can_terminate_its_forked_child(
    name: str, node: Callable[..., Any], start: Callable[..., Any]
) -> None:
    node("Q.PUSH", name, "job")

    program = start("-c", PRELUDE + FORKING_JOB)

    eventually(lambda: "child ended with -15" in program.output())


def test_forked_children_publish_as_producers_of_their_own(
    name: str, node: Callable[..., Any], start: Callable[..., Any]
) -> None:
    assert start("-c", PRELUDE + FORKING_PUBLISHER).wait(PATIENCE_SECONDS) == 0
    assert node("XLEN", f"{name}[0]") == 5


SERVERS = {
    "FastAPI with a task": "uvicorn fastapi_task:app --fd {fd}",
    "FastAPI with a thread": "uvicorn fastapi_thread:app --fd {fd}",
    "gunicorn with preloading": (
        "gunicorn preloaded:app --preload --workers 3 --config preloaded_hooks.py "
        "--no-control-socket --bind fd://{fd}"
    ),
}


@pytest.mark.parametrize("server", SERVERS)
def test_worker_runs_inside_a_web_server_and_stops_with_it(
    name: str, node: Callable[..., Any], start: Callable[..., Any], server: str
) -> None:
    """Each request pushes a job, and each job publishes an entry."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        arguments = SERVERS[server].format(fd=listener.fileno()).split()
        program = start("-m", *arguments, pass_fds=[listener.fileno()])
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/"

    for _ in range(20):
        build_opener(ProxyHandler({})).open(url, b"", PATIENCE_SECONDS).close()
    eventually(lambda: node("XLEN", f"{name}-events[0]") >= 21)
    program.terminate()
    program.wait(PATIENCE_SECONDS)

    assert node("XLEN", f"{name}-events[0]") == 21
    assert not any(node("Q.LEN", name)[1::2])
    assert "the worker has stopped" in program.output()
    assert "Traceback" not in program.output()
