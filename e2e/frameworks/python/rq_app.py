"""Tests RQ: jobs with results, delays, retries, priorities, repetition and dependencies."""

import time
from datetime import timedelta

from harness import TIMEOUT_SECONDS, URL, expect, expect_records, keep_enqueuing, records, run, until, worker
from redis import Redis
from rq import Queue, Repeat, Retry
from rq.job import Job

connection = Redis.from_url(URL, socket_timeout=TIMEOUT_SECONDS)
queue = Queue(connection=connection)


def record(key: str, value: str) -> None:
    records.rpush(key, value)


def flaky(key: str) -> int:
    attempt = records.incr(key)
    if attempt < 3:
        raise ValueError("not yet")
    return attempt


def result(job: Job) -> object:
    until(f"{job.description} has finished", lambda: job.is_finished)
    return job.return_value()


def steady_work() -> None:
    # SimpleWorker does not fork a process per job, so it keeps up on a busy host.
    with worker(f"rq.cli worker --url {URL} --quiet --worker-class rq.SimpleWorker steady"):
        steady = Queue("steady", connection=connection)
        keep_enqueuing("rq:steady", lambda key, value: steady.enqueue("rq_app.record", key, value))


def delays() -> None:
    start = time.time()
    tomorrow = queue.enqueue_in(timedelta(days=1), time.time)
    # RQ rounds down to whole seconds.
    assert result(queue.enqueue_in(timedelta(seconds=2), time.time)) >= start + 1
    expect(queue.scheduled_job_registry.get_job_ids(), [tomorrow.id])


def retries() -> None:
    expect(result(queue.enqueue("rq_app.flaky", "rq:recovers", retry=Retry(max=5))), 3)
    job = queue.enqueue("rq_app.flaky", "rq:fails", retry=Retry(max=1))
    until("the job has failed", lambda: job in queue.failed_job_registry)
    assert "not yet" in job.latest_result().exc_string


def priorities() -> None:
    high, low = Queue("high", connection=connection), Queue("low", connection=connection)
    low.enqueue("rq_app.record", "rq:order", "low")
    high.enqueue("rq_app.record", "rq:order", "high")
    high.enqueue("rq_app.record", "rq:order", "front", at_front=True)
    with worker(f"rq.cli worker --url {URL} --quiet high low"):
        expect_records("rq:order", ["front", "high", "low"])


def repeated_jobs() -> None:
    queue.enqueue("rq_app.record", "rq:ticks", "tick", repeat=Repeat(times=2))
    expect_records("rq:ticks", ["tick"] * 3)


def flows() -> None:
    build = queue.enqueue_in(timedelta(seconds=1), "rq_app.record", "rq:flow", "build")
    queue.enqueue("rq_app.record", "rq:flow", "ship", depends_on=build)
    expect_records("rq:flow", ["build", "ship"])


if __name__ == "__main__":
    run(steady_work)
    with worker(f"rq.cli worker --url {URL} --quiet --with-scheduler"):
        run(delays, retries, priorities, repeated_jobs, flows)
