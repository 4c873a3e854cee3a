"""Tests Huey: tasks with results, delays, retries, priorities, pipelines and locks."""

import time

from harness import TIMEOUT_SECONDS, URL, expect, expect_records, keep_enqueuing, records, run, worker
from huey import PriorityRedisHuey
from huey.api import Result

huey = PriorityRedisHuey("tasks", url=f"{URL}?socket_timeout={TIMEOUT_SECONDS}")


@huey.task()
def record(key: str, value: str) -> None:
    records.rpush(key, value)


@huey.task()
def square(n: int) -> int:
    return n * n


@huey.task()
def now() -> float:
    return time.time()


@huey.task(retries=5)
def flaky() -> None:
    attempt = records.incr("huey:attempts")
    if attempt < 3:
        raise ValueError("not yet")
    records.rpush("huey:recovered", attempt)


@huey.task()
def is_locked(name: str) -> bool:
    return huey.lock_task(name).is_locked()


def value_of(result: Result) -> object:
    return result.get(blocking=True, timeout=TIMEOUT_SECONDS)


def steady_work() -> None:
    keep_enqueuing("huey:steady", record)


def delays() -> None:
    start = time.time()
    assert value_of(now.schedule(delay=1)) >= start + 1


def retries() -> None:
    flaky()
    expect_records("huey:recovered", ["3"])


def flows() -> None:
    expect(value_of(huey.enqueue(square.s(2).then(square).then(square))), [4, 16, 256])


def locks() -> None:
    with huey.lock_task("report"):
        expect(value_of(is_locked("report")), True)
    expect(value_of(is_locked("report")), False)


def priorities() -> None:
    expect_records("huey:order", ["9", "5", "1"])


def main() -> None:
    for priority in (1, 9, 5):
        record("huey:order", str(priority), priority=priority)
    with worker("huey.bin.huey_consumer huey_app.huey --quiet"):
        run(priorities, steady_work, delays, retries, flows, locks)


if __name__ == "__main__":
    # Task names include their module's name, and the worker imports this module as huey_app.
    import huey_app

    huey_app.main()
