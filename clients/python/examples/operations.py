"""Times the blocking interface's operations for `cargo xtask bench --interfaces`.

bench/src/loopback/interfaces/mod.rs describes the arguments and the output.
"""

import itertools
import os
import sys
from threading import Event
from time import perf_counter

import flin

count, size, batch = map(int, sys.argv[2:5])
value = b"x" * size


def measure(client: flin.Client, operation: str, name: str) -> float:
    queue = client.queue(f"{name}-queue")
    topic = client.topic(f"{name}-topic")
    topic.create(shards=1)

    # A worker's or consumer's time ends with its last handler.
    handled = itertools.count(1)
    stop = Event()
    ended: float | None = None

    def handle(_: object) -> None:
        nonlocal ended
        if next(handled) == count:
            ended = perf_counter()
            stop.set()

    began = perf_counter()
    match operation, batch:
        case "push", 1:
            for _ in range(count):
                queue.push(value)
        case "push", _:
            for _ in range(count // batch):
                queue.push_many([value] * batch)
        case "work", _:
            queue.work(handle, concurrency=batch, stop=stop)
        case "publish", 1:
            for _ in range(count):
                topic.publish("key", {"value": value})
        case "publish", _:
            for _ in range(count // batch):
                topic.publish_many([("key", {"value": value})] * batch)
        case "read", _:
            topic.consume("group", handle, stop=stop)
        case _:
            sys.exit(f"unknown operation {operation}")
    return (ended or perf_counter()) - began


with flin.Client.from_url(os.environ["FLIN_URL"]) as client:
    for name in [f"{sys.argv[1]}-warm-up", sys.argv[1]]:
        for operation in sys.argv[5:]:
            print(operation, measure(client, operation, name))
