"""Queues: the producer and the worker."""

import uuid
from collections.abc import Callable, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from threading import Event, Thread
from typing import Any

from redis import RedisError

from ._connection import WAIT_MS, Argument, Connection, as_dict, log, milliseconds, stop_event

REASON_CHARS_MAX = 1000


@dataclass(frozen=True, eq=False)
class Job:
    """A message that is leased to a worker."""

    id: int
    payload: bytes
    headers: Mapping[bytes, bytes]
    deliveries: int
    """The number of times the message has been delivered, including this time."""
    receipt: bytes
    """Lets you call `Q.ACK` in your own transaction or script."""
    lost: Event = field(default_factory=Event, repr=False)
    """Set when the lease has expired. Another worker may then have received the message."""


class Queue:
    """A handle to a queue, returned by `Client.queue`."""

    def __init__(self, connection: Connection, name: str) -> None:
        self._connection = connection
        self.name = name

    def push(
        self,
        payload: bytes | str,
        *,
        id: str | None = None,
        group: str | None = None,
        priority: int = 0,
        delay: float | None = None,
        ttl: float | None = None,
        headers: Mapping[str, bytes | str] | None = None,
    ) -> int:
        """Adds a message and returns its number.

        The message is only added once, even if a failover forces a retry. It is not added if the
        queue has recently seen the same `id`. Messages in the same `group` run one at a time, in
        order. Times are in seconds.
        """
        words: list[Argument] = ["ID", uuid.uuid4().hex if id is None else id, "PRIORITY", priority]
        if group is not None:
            words += ["GROUP", group]
        if delay:
            words += ["DELAY", round(delay * 1000)]
        if ttl:
            words += ["TTL", milliseconds(ttl)]
        for name, value in (headers or {}).items():
            words += ["HEADER", name, value]
        return int(self._connection.send("Q.PUSH", self.name, *words, "VALUES", payload)[0])

    def remove(self, number: int) -> bool:
        """Removes a ready, delayed or dead message.

        After a failover, this may return False even though it removed the message.
        """
        return bool(self._connection.send("Q.REMOVE", self.name, number))

    def work(
        self,
        handle: Callable[[Job], object],
        *,
        concurrency: int = 1,
        lease: float = 30,
        stop: Event | None = None,
    ) -> None:
        """Calls `handle` for each message on up to `concurrency` threads, even across failovers.

        If `handle` returns, the message is acknowledged. If it raises, the message returns to the
        queue and is redelivered after the queue's retry delay. Leases are renewed, so `lease` only
        sets how many seconds a crashed worker's jobs wait before they are redelivered.

        On SIGTERM or SIGINT, or when `stop` is set, the method finishes the running jobs and
        returns.
        """
        if concurrency < 1 or lease < 1:
            raise ValueError("concurrency must be at least 1, and the lease at least a second")
        with stop_event(stop) as event:
            Worker(self._connection, self.name, handle, lease).run(concurrency, event)


class Worker:
    def __init__(
        self, connection: Connection, queue: str, handle: Callable[[Job], object], lease: float
    ) -> None:
        self._connection = connection
        self._queue = queue
        self._handle = handle
        self._lease = lease
        self._leased: set[Job] = set()

    def run(self, concurrency: int, stop: Event) -> None:
        ended = Event()
        Thread(target=self._renew, args=[ended], name="flin-leases", daemon=True).start()
        try:
            with ThreadPoolExecutor(concurrency, "flin-job") as pool:
                running: set[Future[None]] = set()
                while not stop.is_set():
                    timeout = WAIT_MS / 1000 if len(running) == concurrency else 0
                    running = wait(running, timeout, FIRST_COMPLETED).not_done
                    if len(running) < concurrency and not stop.is_set():
                        jobs = self._take(concurrency - len(running), stop)
                        running |= {pool.submit(self._run, job) for job in jobs}
        finally:
            ended.set()

    def _take(self, count: int, stop: Event) -> list[Job]:
        options: list[Argument] = ["COUNT", count, "VISIBLE", milliseconds(self._lease), "WAIT", WAIT_MS]
        taken: list[Any] = self._connection.send("Q.TAKE", self._queue, *options, until=stop) or []
        jobs = [
            Job(id, payload, as_dict(headers), deliveries, receipt)
            for id, receipt, payload, deliveries, headers in taken
        ]
        self._leased.update(jobs)
        return jobs

    def _run(self, job: Job) -> None:
        outcome: list[Argument] = ["Q.ACK", self._queue]
        try:
            self._handle(job)
        except BaseException as error:
            log.exception("job %d of %s has failed", job.id, self._queue)
            reason = repr(error)[:REASON_CHARS_MAX].encode(errors="replace")
            outcome = ["Q.NACK", self._queue, "REASON", reason, "RECEIPTS"]

        try:
            self._connection.send(*outcome, job.receipt)
        except RedisError as error:
            log.warning("job %d of %s could not be settled, and runs again: %s", job.id, self._queue, error)
        finally:
            self._leased.discard(job)

    def _renew(self, ended: Event) -> None:
        while not ended.wait(self._lease / 3):
            jobs = [job for job in self._leased.copy() if not job.lost.is_set()]
            try:
                # The reply is only a count. If a lease is missing, extend each job separately to
                # find out which.
                if jobs and self._extend(jobs, ended) < len(jobs):
                    for job in jobs:
                        if not self._extend([job], ended) and job in self._leased:
                            job.lost.set()
            except RedisError as error:
                log.warning("the leases of %s were not renewed: %s", self._queue, error)

    def _extend(self, jobs: list[Job], ended: Event) -> int:
        words: list[Argument] = [milliseconds(self._lease), *(job.receipt for job in jobs)]
        return int(self._connection.send("Q.EXTEND", self._queue, *words, until=ended) or 0)
