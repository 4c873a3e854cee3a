"""Tests Celery with Flin as the broker and result backend.

The checks cover delays, retries, priorities, beat, canvas and remote control.
"""

import time

from celery import Celery, Task, chord
from harness import OTHER_URL, TIMEOUT_SECONDS, URL, expect, expect_records, keep_enqueuing, records, run, until, worker

app = Celery("celery_app", broker=URL, backend=URL)
app.conf.worker_prefetch_multiplier = 1
app.conf.beat_schedule = {"tick": {"task": "celery_app.record", "schedule": 0.5, "args": ("celery:ticks", "tick")}}


@app.task(ignore_result=True)
def record(key: str, value: str) -> None:
    records.rpush(key, value)


@app.task
def square(n: int) -> int:
    return n * n


@app.task
def total(numbers: list[int]) -> int:
    return sum(numbers)


@app.task
def now() -> float:
    return time.time()


@app.task(bind=True, autoretry_for=(ValueError,), max_retries=2, default_retry_delay=0.1)
def flaky(task: Task, failures: int) -> int:
    if task.request.retries < failures:
        raise ValueError("not yet")
    return task.request.retries


def steady_work() -> None:
    keep_enqueuing("celery:steady", record.delay)


def delays() -> None:
    start = time.time()
    assert now.apply_async(countdown=1).get(TIMEOUT_SECONDS) >= start + 0.9


def retries() -> None:
    expect(flaky.delay(2).get(TIMEOUT_SECONDS), 2)
    expect(repr(flaky.delay(3).get(TIMEOUT_SECONDS, propagate=False)), "ValueError('not yet')")


def flows() -> None:
    flow = chord([square.s(n) for n in (1, 2, 3)], total.s()) | square.s()
    expect(flow.delay().get(TIMEOUT_SECONDS), 196)


def remote_control() -> None:
    until("the worker replies", lambda: app.control.ping(timeout=10, limit=1) == [{"test@local": {"ok": "pong"}}])


def priorities() -> None:
    for priority in (9, 0, 3):
        record.apply_async(("celery:order", str(priority)), queue="celery-ranked", priority=priority)
    app.control.add_consumer("celery-ranked")
    expect_records("celery:order", ["0", "3", "9"])


def repeated_jobs() -> None:
    with worker("celery --app celery_app beat --scheduler celery.beat:Scheduler"):
        expect_records("celery:ticks", ["tick"] * 3)


def workers_on_two_nodes() -> None:
    with worker(f"celery --app celery_app --broker {OTHER_URL} worker --pool solo --hostname other@local"):
        inspect = app.control.inspect(timeout=2, limit=2)
        until("both workers reply", lambda: sorted(inspect.stats() or {}) == ["other@local", "test@local"])


if __name__ == "__main__":
    with worker("celery --app celery_app worker --concurrency 1 --hostname test@local"):
        run(steady_work, delays, retries, flows, remote_control, priorities, repeated_jobs, workers_on_two_nodes)
