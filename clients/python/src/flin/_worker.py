"""The worker: takes jobs, runs them, renews their leases and reports their outcomes.

A job occupies one of the `concurrency` slots until its handler has ended and its outcome has been
reported. Exactly one outcome is chosen for each job, by whichever comes first: the handler's end,
the time limit, the loss of the lease, or the end of `shutdown_timeout`.

The worker measures a lease from the moment when it sent the request that granted or renewed the
lease. The server cannot have started the lease earlier, so the worker never overestimates the time
that is left.
"""

import math
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from redis import RedisError

from ._arguments import BATCH_ITEMS_MAX, Duration, Word, Words, integer, seconds
from ._connection import Command, Reply, as_dict
from ._constants import (
    ABANDON_AFTER_SECONDS,
    LEASE_SECONDS_MIN,
    REASON_CHARS_MAX,
    RENEWALS_PER_LEASE,
    SHUTDOWN_DELAY_SECONDS,
    TAKE_WAIT_SECONDS_MAX,
    TAKE_WAIT_SECONDS_MIN,
)
from ._errors import (
    HandlerError,
    Permanent,
    RetryAfter,
    find_verdict,
    is_transient,
    log,
    outlasts_ttl,
)
from ._job import LostReason
from ._queue import QueueCommands
from ._service import POLL_SECONDS, Service, StopOptions

CATCH_UP_SECONDS = 0.01
"""How often a job checks whether the renewals that delay its start have finished."""


@dataclass(frozen=True)
class Outcome:
    """How a job ended. Jobs with equal outcomes are reported in one command."""

    command: str
    mode: tuple[Word, ...] = ()
    reason: str | None = None
    delay_requested: bool = False
    """Whether the delay in `mode` comes from a `RetryAfter`."""

    def arguments(self) -> Words:
        """Returns the arguments between the queue's name and the receipts."""
        words: Words = list(self.mode)
        if self.reason is not None and "POSTPONE" not in self.mode:
            words += ["REASON", self.reason[:REASON_CHARS_MAX].encode(errors="replace")]
        if words:
            words.append("RECEIPTS")
        return words

    def fallback(self, rejection: Exception) -> "Outcome":
        """Returns the closest outcome to try after the server has rejected this one."""
        if self.delay_requested and outlasts_ttl(rejection):
            reason = f"{self.reason}, but the job would expire before then"
            return Outcome("Q.NACK", ("DEAD",), reason)
        return Outcome("Q.NACK", reason=self.reason)


DONE = Outcome("Q.ACK")
NOT_STARTED = Outcome("Q.NACK", ("POSTPONE", 0), "the worker stopped before it started the job")
TIMED_OUT = Outcome("Q.NACK", reason="the job exceeded its time limit")
LEASE_REFUSED = Outcome("Q.NACK", reason="the job lost its lease")
SHUT_DOWN = Outcome(
    "Q.NACK",
    ("POSTPONE", round(SHUTDOWN_DELAY_SECONDS * 1000)),
    "the worker shut down before the job finished",
)


@dataclass(eq=False)
class Lease:
    """The worker's record of a job."""

    job: Any
    duration: float
    renewed_at: float
    deadline: float
    """When the time limit runs out."""
    earliest_deadline: float
    """The earliest time at which the server may consider the time limit to have run out."""
    held: bool = True
    """Whether the outcome is still open, so that the lease has to be renewed."""
    refused: bool = False
    """Whether the server has refused to renew the lease."""
    running: bool = False
    """Whether the worker is waiting for the job's handler."""
    reporting: bool = False
    """Whether the outcome is on its way to the server."""
    cancel: Callable[[], object] = lambda: None
    """Cancels the handler, if the runtime is able to."""

    @property
    def expires_at(self) -> float:
        return self.renewed_at + self.duration

    @property
    def renewal_interval(self) -> float:
        return self.duration / RENEWALS_PER_LEASE

    def is_stale(self) -> bool:
        """Returns whether the lease must be renewed before its job may start."""
        return time.monotonic() - self.renewed_at > self.duration / 2


class Worker(Service):
    """One call to `Queue.work`."""

    def __init__(
        self,
        queue: QueueCommands,
        job_class: Callable[..., Any],
        handle: Callable[[Any], object],
        concurrency: int,
        lease: Duration | None,
        timeout: Duration | None,
        options: StopOptions,
    ) -> None:
        super().__init__(queue.connection, f"the worker of {queue.name}", handle, options)
        self._queue = queue
        self._job_class = job_class
        self._concurrency = integer("concurrency", concurrency, minimum=1)

        self._lease_ms: int | None = None
        if lease is not None:
            self._lease_ms = round(seconds("lease", lease, LEASE_SECONDS_MIN) * 1000)

        # A timeout of 0 means that there is no limit.
        self._timeout = math.inf
        if timeout is not None:
            self._timeout = seconds("timeout", timeout) or math.inf

        self._leases: set[Lease] = set()
        self._unreported: dict[Outcome, list[Lease]] = {}
        self._slot_freed = self._runtime.event()
        self._taking = True
        self._renewing = False

    # Taking

    async def _main(self) -> None:
        name = uuid.uuid4().hex
        sequence = 1
        wait = TAKE_WAIT_SECONDS_MAX
        try:
            while not self._should_stop():
                self._slot_freed.clear()
                free = self._concurrency - len(self._leases)
                if free <= 0:
                    await self._runtime.wait(self._slot_freed, POLL_SECONDS)
                    continue

                # A long wait on a busy sharded queue can miss a wake-up, so waits start short after
                # a job.
                reply = await self._take(free, wait, name, sequence)
                if reply is not None and reply.value:
                    sequence += 1
                    wait = TAKE_WAIT_SECONDS_MIN
                    await self._accept(reply)
                else:
                    wait = min(2 * wait, TAKE_WAIT_SECONDS_MAX)
        finally:
            self._taking = False

    async def _take(self, count: int, wait: float, name: str, sequence: int) -> Reply | None:
        words: Words = ["COUNT", min(count, BATCH_ITEMS_MAX)]
        if self._lease_ms is not None:
            words += ["VISIBLE", self._lease_ms]
        words += ["WAIT", round(wait * 1000), "ONCE", name, sequence]
        command = Command("Q.TAKE", self._queue.key, words, wait, retry_arguments=["RETRY"])

        try:
            return await self._connection.send(command, math.inf, self._should_stop)
        except RedisError as error:
            if not is_transient(error):
                raise
            return None

    async def _accept(self, reply: Reply) -> None:
        now = time.monotonic()
        leases = [self._lease(message, reply.sent_at, now) for message in reply.value]

        # After a slow take, the worker cannot tell whether the server waited for a message or the
        # reply was delayed. A renewal shows whether the leases are still valid.
        if not self._should_stop() and leases[0].is_stale():
            await self._renew(leases)

        with self._lock:
            for lease in leases:
                self._leases.add(lease)
                if not lease.held or self._should_stop():
                    self._finish(lease, NOT_STARTED)
                else:
                    lease.running = True
                    lease.cancel = self._handlers.spawn(self._guard(self._run(lease)))

    def _lease(self, message: list[Any], sent_at: float, now: float) -> Lease:
        number, receipt, payload, deliveries, headers, lease_ms, timeout_ms = message[:7]
        job = self._job_class(
            number,
            payload,
            as_dict(headers),
            deliveries,
            receipt,
            stopping=self._stopping,
            _on_acknowledged=lambda: self._forget(receipt),
        )

        # The server's time limit started at some point between the request and its reply.
        if timeout_ms:
            deadline = now + timeout_ms / 1000
            earliest_deadline = sent_at + timeout_ms / 1000
        else:
            deadline = now + self._timeout
            earliest_deadline = deadline
        return Lease(job, lease_ms / 1000, sent_at, deadline, earliest_deadline)

    # Running

    async def _run(self, lease: Lease) -> None:
        outcome = NOT_STARTED
        try:
            await self._catch_up(lease)
            if lease.held and not self._should_stop():
                outcome = await self._outcome(lease)
        finally:
            with self._lock:
                self._finish(lease, outcome)

    async def _catch_up(self, lease: Lease) -> None:
        """Waits for renewals and reports if other handlers have blocked the event loop.

        Otherwise all handlers of a take could compute one after another, and outlast their leases
        before the first acknowledgement is sent.
        """
        has_waited = False
        while lease.held and not self._should_stop():
            with self._lock:
                self._check(lease, time.monotonic())

                # Once a job has had to wait, it also waits for the other jobs' stale leases.
                if has_waited:
                    watched = [other for other in self._leases if other.held or other.reporting]
                else:
                    watched = [lease]
                if not any(other.is_stale() for other in watched):
                    return

            has_waited = True
            await self._connection.sleep(CATCH_UP_SECONDS)

    async def _outcome(self, lease: Lease) -> Outcome:
        try:
            await self._invoke(lease.job)
        except (HandlerError, KeyboardInterrupt) as error:
            self._fail(error)
            return NOT_STARTED
        except BaseException as error:
            return self._failure(lease, error)
        return DONE

    def _failure(self, lease: Lease, error: BaseException) -> Outcome:
        verdict = find_verdict(error)
        if isinstance(verdict, RetryAfter):
            mode = ("POSTPONE", round(verdict.delay * 1000))
            reason = f"the handler asked for a retry after {verdict.delay} s"
            return Outcome("Q.NACK", mode, reason, delay_requested=True)
        if isinstance(verdict, Permanent):
            log.error(
                "job %d of %s has failed permanently",
                lease.job.id,
                self._queue.name,
                exc_info=error,
            )
            return Outcome("Q.NACK", ("DEAD",), verdict.reason)

        # The cancellation of a lost job is not worth logging.
        if lease.held or isinstance(error, Exception):
            log.error("job %d of %s has failed", lease.job.id, self._queue.name, exc_info=error)
        return Outcome("Q.NACK", reason=describe(error))

    def _forget(self, receipt: bytes) -> None:
        """Stops renewing and reporting a job, because its handler has acknowledged it."""
        with self._lock:
            for lease in self._leases:
                if lease.job.receipt == receipt:
                    lease.held = False

    def _finish(self, lease: Lease, outcome: Outcome) -> None:
        lease.running = False
        if lease.refused:
            # A cancelled message blocks its FIFO group until it is returned or its lease ends.
            self._queue_report(lease, LEASE_REFUSED)
        else:
            self._settle(lease, outcome)
        self._free(lease)

    def _free(self, lease: Lease) -> None:
        """Frees the job's slot, unless the worker still has something to do for the job."""
        if not lease.held and not lease.running and not lease.reporting:
            self._leases.discard(lease)
            self._slot_freed.set()

    # Supervising

    def _advance(self, now: float) -> float:
        for lease in list(self._leases):
            self._check(lease, now)
            if lease.running and now >= lease.deadline + ABANDON_AFTER_SECONDS:
                log.error(
                    "the handler of job %d of %s ignores its time limit, and is left running",
                    lease.job.id,
                    self._queue.name,
                )
                lease.running = False
                self._free(lease)

        held = [lease for lease in self._leases if lease.held]
        is_due = any(now - lease.renewed_at >= lease.renewal_interval for lease in held)
        if is_due and not self._renewing:
            # Leases that are halfway to being due are renewed early, so that they share a command.
            self._renewing = True
            early = [
                lease for lease in held if now - lease.renewed_at >= lease.renewal_interval / 2
            ]
            self._spawn(self._renew_in_background(early))

        next_check = math.inf
        for lease in held:
            next_check = min(next_check, lease.deadline, lease.expires_at)
        return next_check

    def _check(self, lease: Lease, now: float) -> None:
        if now >= lease.deadline:
            self._interrupt(lease, "timeout")
        elif now >= lease.expires_at:
            self._interrupt(lease, "lease")

    def _interrupt(self, lease: Lease, reason: LostReason) -> None:
        """Takes a job away from its handler, unless the job already has an outcome."""
        if not lease.held:
            return

        if reason == "lease":
            log.warning("job %d of %s has lost its lease", lease.job.id, self._queue.name)
            lease.held = False
        else:
            outcome = TIMED_OUT if reason == "timeout" else SHUT_DOWN
            log.warning(
                "job %d of %s is given back: %s", lease.job.id, self._queue.name, outcome.reason
            )
            self._settle(lease, outcome)

        # `Job` is a frozen dataclass, so that handlers cannot change it.
        object.__setattr__(lease.job, "lost_reason", reason)
        lease.job.lost.set()
        lease.cancel()

    def _abort(self) -> None:
        for lease in list(self._leases):
            self._interrupt(lease, "shutdown")
            lease.running = False
            self._free(lease)

    def _is_handling(self) -> bool:
        return any(lease.running for lease in self._leases)

    def _is_settled(self) -> bool:
        return not self._taking and not self._leases

    # Renewing

    async def _renew_in_background(self, leases: list[Lease]) -> None:
        try:
            for duration in {lease.duration for lease in leases}:
                alike = [lease for lease in leases if lease.duration == duration]
                for start in range(0, len(alike), BATCH_ITEMS_MAX):
                    await self._renew(alike[start : start + BATCH_ITEMS_MAX])
        finally:
            self._renewing = False

    async def _renew(self, leases: list[Lease]) -> None:
        """Renews leases of equal duration, and interrupts the jobs whose leases are gone."""
        leases = [lease for lease in leases if lease.held]
        if not leases:
            return

        duration = leases[0].duration
        words = [round(duration * 1000), *(lease.job.receipt for lease in leases)]
        try:
            # A silent node must leave time to try another one before the leases expire.
            deadline = time.monotonic() + max(duration / 3, 1)
            command = Command("Q.EXTEND", self._queue.key, words)
            reply = await self._connection.send(command, deadline, lambda: self._ended)
        except RedisError as error:
            if not is_transient(error):
                log.warning("the leases of %s were not renewed: %s", self._queue.name, error)
                await self._connection.sleep(min(duration / 6, 1))
            return

        if 0 < reply.value < len(leases):
            # The reply is only a count, so bisect to find the leases that are missing.
            middle = len(leases) // 2
            await self._renew(leases[:middle])
            await self._renew(leases[middle:])
            return

        with self._lock:
            for lease in leases:
                if reply.value:
                    lease.renewed_at = reply.sent_at
                elif time.monotonic() >= lease.earliest_deadline:
                    self._interrupt(lease, "timeout")
                elif lease.held:
                    lease.refused = True
                    self._interrupt(lease, "lease")

    # Reporting

    def _settle(self, lease: Lease, outcome: Outcome) -> None:
        """Chooses the job's outcome, unless it already has one."""
        if lease.held:
            lease.held = False
            self._queue_report(lease, outcome)

    def _queue_report(self, lease: Lease, outcome: Outcome) -> None:
        lease.reporting = True

        # Each distinct outcome has one task that reports it.
        is_first = outcome not in self._unreported
        self._unreported.setdefault(outcome, []).append(lease)
        if is_first:
            self._spawn(self._report_all(outcome))

    async def _report_all(self, outcome: Outcome) -> None:
        """Reports jobs until none is left. Jobs that end during one command share the next."""
        while True:
            with self._lock:
                waiting = self._unreported[outcome]
                if not waiting:
                    del self._unreported[outcome]
                    return
                batch = waiting[:BATCH_ITEMS_MAX]
                del waiting[:BATCH_ITEMS_MAX]

            try:
                await self._report_batch(outcome, batch)
            finally:
                with self._lock:
                    for lease in batch:
                        lease.reporting = False
                        self._free(lease)

    async def _report_batch(self, outcome: Outcome, batch: list[Lease]) -> None:
        words = [*outcome.arguments(), *(lease.job.receipt for lease in batch)]
        try:
            reply = await self._report(Command(outcome.command, self._queue.key, words))
        except RedisError as error:
            await self._recover_report(outcome, batch, error)
            return

        # An earlier attempt may have used the receipts. After a time limit or a refused renewal,
        # the lease has usually ended already.
        may_be_missing = reply.retried or outcome in (TIMED_OUT, LEASE_REFUSED)
        if reply.value < len(batch) and not may_be_missing:
            log.warning(
                "%d of %d jobs of %s were no longer leased when they ended, and may run again",
                len(batch) - reply.value,
                len(batch),
                self._queue.name,
            )

    async def _recover_report(
        self, outcome: Outcome, batch: list[Lease], error: RedisError
    ) -> None:
        """Handles a failed report, by trying the outcome's fallback if it has one."""
        name = self._queue.name
        if not outcome.mode or is_transient(error):
            log.warning(
                "%d jobs of %s could not be settled, and may run again: %s", len(batch), name, error
            )
            return

        # The server rejects the whole command if one job's time to live is too short.
        if len(batch) > 1 and outlasts_ttl(error):
            for lease in batch:
                await self._report_batch(outcome, [lease])
            return

        fallback = outcome.fallback(error)
        result = "becomes a dead letter" if "DEAD" in fallback.mode else "uses an attempt"
        log.warning("%s rejected %s, so the job %s: %s", name, outcome.mode[0], result, error)
        await self._report_batch(fallback, batch)


def describe(error: BaseException) -> str:
    try:
        return repr(error)
    except Exception:
        return type(error).__name__
