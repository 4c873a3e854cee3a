"""Tests Dramatiq: actors with results, delays, retries, pipelines, groups and rate limits."""

import time

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.rate_limits import ConcurrentRateLimiter
from dramatiq.rate_limits.backends import RedisBackend as LimitBackend
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend as ResultBackend
from harness import TIMEOUT_SECONDS, URL, expect, keep_enqueuing, records, run, until, worker

TIMEOUT_MS = TIMEOUT_SECONDS * 1000
# The socket timeout must be longer than the wait for a result.
BLOCKING_URL = f"{URL}?socket_timeout={2 * TIMEOUT_SECONDS}"

broker = RedisBroker(url=BLOCKING_URL)
broker.add_middleware(Results(backend=ResultBackend(url=BLOCKING_URL)))
dramatiq.set_broker(broker)


@dramatiq.actor(min_backoff=100)
def record(key: str, value: str) -> None:
    records.rpush(key, value)


@dramatiq.actor(store_results=True)
def square(n: int) -> int:
    return n * n


@dramatiq.actor(store_results=True)
def now() -> float:
    return time.time()


@dramatiq.actor(store_results=True, max_retries=2, min_backoff=50, max_backoff=100)
def flaky(failures: int) -> int:
    attempt = records.incr(f"dramatiq-attempts:{failures}")
    if attempt <= failures:
        raise ValueError("not yet")
    return attempt


def steady_work() -> None:
    keep_enqueuing("dramatiq-steady", record.send)


def delays() -> None:
    start = time.time()
    assert now.send_with_options(delay=1000).get_result(block=True, timeout=TIMEOUT_MS) >= start + 0.9


def retries() -> None:
    flaky.send(3)
    expect(flaky.send(2).get_result(block=True, timeout=TIMEOUT_MS), 3)
    until("the other message is a dead letter", lambda: records.zcard("dramatiq:default.XQ") == 1)


def flows() -> None:
    pipeline = (square.message(2) | square.message()).run()
    group = dramatiq.group(square.message(n) for n in (1, 2, 3)).run()
    expect(pipeline.get_result(block=True, timeout=TIMEOUT_MS), 16)
    expect(list(group.get_results(block=True, timeout=TIMEOUT_MS)), [1, 4, 9])


def locks() -> None:
    mutex = ConcurrentRateLimiter(LimitBackend(url=BLOCKING_URL), "dramatiq-mutex", limit=1)
    for _ in range(2):
        with mutex.acquire(), mutex.acquire(raise_on_failure=False) as acquired_twice:
            expect(acquired_twice, False)


if __name__ == "__main__":
    with worker("dramatiq dramatiq_app --processes 1 --threads 1"):
        run(steady_work, delays, retries, flows, locks)
