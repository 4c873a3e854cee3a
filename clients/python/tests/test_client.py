import socket
from collections.abc import Callable
from typing import Any
from urllib.parse import urlsplit

import pytest
import redis
from harness import PATIENCE_SECONDS, URL, Relay, Running, eventually, url_with_port

import flin
import flin.asyncio


@pytest.mark.parametrize(("cluster", "protocol"), [(False, 2), (True, 3)])
def test_jobs_and_entries_arrive_with_each_kind_of_client(
    name: str, connect: Callable[..., Any], cluster: bool, protocol: int
) -> None:
    address = urlsplit(URL)
    url = url_with_port(address.port + 4, address.hostname) if cluster else URL
    client = connect(url, cluster=cluster, protocol=protocol)
    queue = client.queue(name)
    topic = client.topic(f"{name}-events")
    entries: list[flin.Entry] = []

    topic.create(2)
    queue.push("ada", id="a", headers={"total": 12})
    assert queue.find("a").headers == {b"total": b"12"}

    worker = Running(queue.work, lambda job: topic.publish(job.payload, job.headers))
    with worker, Running(topic.consume, "billing", entries.append):
        eventually(lambda: entries)
        worker.stop.set()

    assert [(entry.key, entry.fields) for entry in entries] == [(b"ada", {b"total": b"12"})]


def test_each_interface_rejects_the_redis_client_of_the_other() -> None:
    with pytest.raises(TypeError, match=r"use flin\.asyncio\.Client"):
        flin.Client(redis.asyncio.Redis.from_url(URL))
    with pytest.raises(TypeError, match=r"use flin\.Client"):
        flin.asyncio.Client(redis.Redis.from_url(URL))


def test_client_that_decodes_replies_is_rejected(connect: Callable[..., Any]) -> None:
    with pytest.raises(ValueError, match="decode_responses"):
        connect(decode_responses=True)


def test_calls_to_a_silent_node_end_at_their_limit(
    name: str, connect: Callable[..., Any], relay: Relay
) -> None:
    relay.silent = True
    client = connect(relay.url, timeout=0.1, socket_timeout=None)

    with pytest.raises(redis.TimeoutError):
        client.queue(name).push("job")
    with pytest.raises(redis.TimeoutError):
        client.topic(name).publish("ada", {"total": 1})


def test_client_moves_on_to_the_next_seed(name: str, connect: Callable[..., Any]) -> None:
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        queue = connect(f"{url_with_port(refusing.getsockname()[1])},{URL}").queue(name)
        queue.push("job")

    assert queue.lengths().ready == 1


def test_client_follows_a_redirect(name: str, connect: Callable[..., Any], relay: Relay) -> None:
    moved = f"-MOVED 1 {urlsplit(URL).hostname}:{urlsplit(URL).port}\r\n".encode()
    relay.reject = lambda request: moved if b"Q.PUSH" in request else None
    queue = connect(relay.url).queue(name)

    queue.push("one")
    queue.push("two")

    assert (relay.count(b"Q.PUSH"), queue.lengths().ready) == (1, 2)


def test_close_stops_a_worker_and_rejects_later_calls(
    name: str, connect: Callable[..., Any]
) -> None:
    client = connect()
    queue = client.queue(name)
    jobs: list[flin.Job] = []
    queue.push("job")

    with Running(queue.work, jobs.append) as worker:
        eventually(lambda: jobs)
        client.close()
        worker.result.result(PATIENCE_SECONDS)

    with pytest.raises(RuntimeError, match="closed"):
        queue.push("late")
