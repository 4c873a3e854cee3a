"""What a worker hands to its handler."""

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Literal

LostReason = Literal["timeout", "lease", "shutdown"]


@dataclass(frozen=True, eq=False)
class BaseJob:
    """The fields of a job that are the same in both interfaces."""

    id: int
    payload: bytes
    headers: Mapping[bytes, bytes]
    deliveries: int
    """The number of times the message has been delivered, including this time."""
    receipt: bytes
    """Lets you call `Q.ACK` in your own transaction or script."""
    lost_reason: LostReason | None = field(default=None, kw_only=True)
    """Why `lost` is set: the time limit, the lease or `shutdown_timeout` has ended."""
    _on_acknowledged: Callable[[], None] = field(default=lambda: None, kw_only=True, repr=False)

    def mark_acknowledged(self) -> None:
        """Tells the worker that you have sent `Q.ACK` yourself, so that it sends no outcome."""
        self._on_acknowledged()


@dataclass(frozen=True, eq=False)
class Job(BaseJob):
    """A message that is leased to a worker."""

    lost: threading.Event = field(default_factory=threading.Event, repr=False)
    """Set when the worker has lost the job. The worker then ignores the handler's result."""
    stopping: threading.Event = field(default_factory=threading.Event, repr=False)
    """Set when the worker begins to shut down. The job may still finish."""
