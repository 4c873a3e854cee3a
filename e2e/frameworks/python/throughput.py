"""Prints how many Celery or RQ jobs are added and completed per second, as JSON.

    throughput.py celery|rq|rq-steady SECONDS

One worker runs the jobs, and each completed job is replaced by a new one. `rq-steady` instead adds
up to 50 jobs per second, one at a time, and reports the inverse of the median job latency.
"""

import json
import os
import statistics
import sys
import time
from collections.abc import Callable

from harness import TIMEOUT_SECONDS, URL, records, worker

UNFINISHED = 16
STEADY_JOBS_PER_SECOND = 50
DONE = f"throughput:{os.getpid()}"


def wait_for_job() -> None:
    assert records.blpop([DONE], TIMEOUT_SECONDS - 1), "no job has ended"


def closed_loop(add: Callable[[], object], seconds: float) -> tuple[float, int]:
    for _ in range(UNFINISHED):
        add()

    start = time.monotonic()
    completed = 0
    while time.monotonic() < start + seconds:
        wait_for_job()
        add()
        completed += 1
    per_second = completed / (time.monotonic() - start)

    for _ in range(UNFINISHED):
        wait_for_job()
    return per_second, completed + UNFINISHED


def steady(add: Callable[[], object], seconds: float) -> tuple[float, int]:
    start = time.monotonic()
    durations = []
    while (now := time.monotonic()) < start + seconds:
        add()
        wait_for_job()
        durations.append(time.monotonic() - now)
        time.sleep(max(0, start + len(durations) / STEADY_JOBS_PER_SECOND - time.monotonic()))
    return 1 / statistics.median(durations), len(durations)


def main(framework: str, seconds: float) -> None:
    # Only import the framework that is needed, because each one is slow to import.
    if framework == "celery":
        from celery_app import record

        enqueue = record.delay
        arguments = "celery --quiet --app celery_app worker --pool solo --without-mingle --prefetch-multiplier 4"
    else:
        from rq_app import queue

        def enqueue(key: str, value: str) -> object:
            return queue.enqueue("rq_app.record", key, value)

        arguments = f"rq.cli worker --url {URL} --quiet --worker-class rq.SimpleWorker"

    with worker(arguments):
        enqueue(DONE, "first")
        wait_for_job()
        measure = steady if framework == "rq-steady" else closed_loop
        per_second, completed = measure(lambda: enqueue(DONE, "job"), seconds)
    print(json.dumps({"perSecond": per_second, "completed": completed}))


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]))
