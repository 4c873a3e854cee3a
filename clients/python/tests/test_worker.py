import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import redis
from harness import PATIENCE_SECONDS, URL, Relay, Running, eventually

import flin

EMPTY = flin.Lengths(0, 0, 0, 0)


@pytest.fixture
def gate() -> Iterator[threading.Event]:
    """Blocks handlers until the test opens it or ends."""
    gate = threading.Event()
    yield gate
    gate.set()


def test_handler_chooses_between_retry_postponement_and_dead_letter(
    queue: flin.Queue, caplog: pytest.LogCaptureFixture
) -> None:
    queue.configure(max_deliveries=2, retry_delay=0)
    queue.push_many(flin.Message(kind, id=kind) for kind in ("fails", "waits", "hopeless"))

    def handle(job: flin.Job) -> object:
        if job.payload == b"fails":
            raise OSError("disk full")
        if job.payload == b"hopeless":
            return flin.Permanent("not a photo")
        if job.deliveries < 4:
            raise flin.RetryAfter(0)
        return flin.RetryAfter(3600)

    with Running(queue.work, handle, concurrency=3):
        eventually(lambda: queue.find("waits").deliveries == 4)
        eventually(lambda: queue.lengths() == flin.Lengths(ready=0, leased=0, delayed=1, dead=2))

    found = [queue.find(kind) for kind in ("fails", "waits", "hopeless")]
    expected = [(2, "OSError('disk full')"), (4, None), (1, "not a photo")]
    assert [(message.deliveries, message.reason) for message in found] == expected
    assert 'raise OSError("disk full")' in caplog.text


def test_postponement_beyond_the_time_to_live_makes_a_dead_letter(queue: flin.Queue) -> None:
    queue.push_many([flin.Message("short", id="a", ttl=60), "long"])

    with Running(queue.work, lambda _: flin.RetryAfter(3600), concurrency=2):
        eventually(lambda: queue.lengths() == flin.Lengths(ready=0, leased=0, delayed=1, dead=1))

    assert queue.find("a").deliveries == 1
    assert "would expire" in queue.find("a").reason


def test_rejected_postponement_is_logged_and_uses_an_attempt(
    name: str, connect: Callable[..., Any], relay: Relay, caplog: pytest.LogCaptureFixture
) -> None:
    queue = connect(relay.url).queue(name)
    queue.configure(max_deliveries=1)
    queue.push("job")
    relay.reject = lambda request: (
        b"-ERR this needs version 0.5.0\r\n" if b"POSTPONE" in request else None
    )

    with Running(queue.work, lambda _: flin.RetryAfter(3600)):
        eventually(lambda: queue.lengths().dead)

    assert "this needs version 0.5.0" in caplog.text


def test_short_postponement_is_raised_to_the_minimum() -> None:
    assert [flin.RetryAfter(delay).delay for delay in (-1, 0, 0.05, 0.2)] == [0.1, 0.1, 0.1, 0.2]


def test_returned_exceptions_and_causes_count_as_raised(queue: flin.Queue) -> None:
    def caused_by(cause: Exception) -> Exception:
        error = RuntimeError("wrapped")
        error.__cause__ = cause
        return error

    results = {
        "instance": OSError("disk full"),
        "class": flin.Permanent,
        "permanent": caused_by(flin.Permanent("not a photo")),
        "retry": caused_by(flin.RetryAfter(3600)),
    }
    queue.configure(max_deliveries=1)
    queue.push_many(flin.Message(kind, id=kind) for kind in results)

    with Running(queue.work, lambda job: results[job.payload.decode()]):
        eventually(lambda: queue.lengths() == flin.Lengths(ready=0, leased=0, delayed=1, dead=3))

    reasons = [queue.find(kind).reason for kind in results]
    assert reasons == ["OSError('disk full')", "the job failed permanently", "not a photo", None]


def test_late_acknowledgement_is_logged_unless_the_handler_sent_its_own(
    name: str, queue: flin.Queue, node: Callable[..., Any], caplog: pytest.LogCaptureFixture
) -> None:
    queue.push_many(["marked", "unmarked"])

    def handle(job: flin.Job) -> None:
        node("Q.ACK", name, job.receipt)
        if job.payload == b"marked":
            job.mark_acknowledged()

    with Running(queue.work, handle):
        eventually(lambda: queue.lengths() == EMPTY)

    assert caplog.text.count("may run again") == 1


def test_lease_of_the_queue_is_renewed_and_only_a_cancelled_job_loses_it(
    name: str, connect: Callable[..., Any], relay: Relay, gate: threading.Event
) -> None:
    queue = connect(relay.url).queue(name)
    queue.configure(visibility=2)
    queue.push_many(flin.Message(kind, id=kind) for kind in ("kept", "cancelled"))
    jobs: dict[bytes, flin.Job] = {}

    with Running(
        queue.work, lambda job: (jobs.setdefault(job.payload, job), gate.wait()), concurrency=2
    ):
        eventually(lambda: len(jobs) == 2)
        queue.cancel("cancelled")
        eventually(jobs[b"cancelled"].lost.is_set)
        gate.set()
        eventually(lambda: queue.lengths() == EMPTY)

    assert (jobs[b"kept"].lost_reason, jobs[b"cancelled"].lost_reason) == (None, "lease")
    assert relay.count(b"VISIBLE") == 0


def test_cut_off_worker_declares_its_lease_lost(
    name: str, connect: Callable[..., Any], relay: Relay
) -> None:
    queue = connect(relay.url).queue(name)
    queue.push("job")
    jobs: list[flin.Job] = []

    def handle(job: flin.Job) -> None:
        relay.silent = True
        jobs.append(job)
        eventually(job.lost.is_set)

    with Running(queue.work, handle, lease=1) as worker:
        eventually(lambda: jobs)
        worker.stop.set()

    assert jobs[0].lost_reason == "lease"
    assert relay.count(b"Q.ACK") == 0


def test_take_whose_reply_is_lost_recovers_its_job(
    name: str, connect: Callable[..., Any], relay: Relay
) -> None:
    queue = connect(relay.url).queue(name)
    queue.push("job")
    relay.lose_reply_to = b"Q.TAKE"
    jobs: list[flin.Job] = []

    with Running(queue.work, jobs.append, lease=3600):
        eventually(lambda: jobs)

    assert (jobs[0].deliveries, queue.lengths()) == (1, EMPTY)


def test_time_limit_of_a_job_tells_the_handler(queue: flin.Queue) -> None:
    queue.configure(max_deliveries=1)
    queue.push("job", timeout=0.3)
    jobs: list[flin.Job] = []

    with Running(queue.work, lambda job: (jobs.append(job), eventually(job.lost.is_set))) as worker:
        eventually(lambda: jobs)
        worker.stop.set()

    eventually(lambda: queue.lengths().dead)
    assert jobs[0].lost_reason == "timeout"


def test_handler_that_ignores_its_time_limit_loses_its_slot(
    name: str, gate: threading.Event
) -> None:
    with flin.Client.from_url(URL) as client:
        queue = client.queue(name)
        queue.configure(max_deliveries=1)
        queue.push_many([flin.Message("hangs", id="a"), "next"])

        with Running(queue.work, lambda job: job.payload == b"hangs" and gate.wait(), timeout=0.3):
            eventually(
                lambda: queue.lengths() == flin.Lengths(ready=0, leased=0, delayed=0, dead=1)
            )

        assert "time limit" in queue.find("a").reason


def test_stop_is_announced_and_lets_the_job_finish(queue: flin.Queue) -> None:
    queue.push("job")
    jobs: list[flin.Job] = []

    with Running(queue.work, lambda job: (jobs.append(job), eventually(job.stopping.is_set))):
        eventually(lambda: jobs)

    assert (jobs[0].lost.is_set(), queue.lengths()) == (False, EMPTY)


def test_shutdown_timeout_gives_back_a_job_that_hangs(
    queue: flin.Queue, gate: threading.Event
) -> None:
    queue.configure(max_deliveries=1)
    queue.push("job")
    jobs: list[flin.Job] = []

    with Running(queue.work, lambda job: (jobs.append(job), gate.wait()), shutdown_timeout=0.1):
        eventually(lambda: jobs)

    assert jobs[0].lost_reason == "shutdown"
    eventually(lambda: queue.lengths().ready == 1)


def test_job_that_arrives_after_a_stop_is_not_started(
    name: str, connect: Callable[..., Any], relay: Relay
) -> None:
    queue = connect(relay.url).queue(name)
    queue.configure(max_deliveries=1)
    jobs: list[flin.Job] = []

    with Running(queue.work, jobs.append) as worker:
        eventually(lambda: relay.count(b"Q.TAKE"))
        worker.stop.set()
        queue.push("late")

    assert (jobs, queue.lengths().ready) == ([], 1)


def test_worker_stops_without_a_cluster(
    name: str, connect: Callable[..., Any], relay: Relay
) -> None:
    relay.reject = lambda request: b"-CLUSTERDOWN no leader\r\n" if b"Q.TAKE" in request else None

    with Running(connect(relay.url).queue(name).work, print) as worker:
        eventually(lambda: relay.count(b"Q.TAKE") > 1)

    assert worker.result.done()


def test_worker_raises_an_error_that_no_retry_can_fix(queue: flin.Queue, topic: flin.Topic) -> None:
    topic.create(1)

    with pytest.raises(redis.ResponseError, match="WRONGTYPE"):
        Running(queue.work, print).result.result(PATIENCE_SECONDS)


async def coroutine(_: object) -> None:
    pass


def generator(_: object) -> Iterator[None]:
    yield


@pytest.mark.parametrize(
    "handle", [coroutine, generator, lambda job: coroutine(job), lambda job: generator(job)]
)
def test_blocking_worker_never_acknowledges_a_body_that_did_not_run(
    name: str, handle: Callable[[flin.Job], object]
) -> None:
    with flin.Client.from_url(URL) as client:
        queue = client.queue(name)
        queue.configure(max_deliveries=1)
        queue.push("job")

        with pytest.raises(TypeError, match=r"flin\.asyncio"):
            Running(queue.work, handle).result.result(PATIENCE_SECONDS)

        assert queue.lengths().ready == 1
