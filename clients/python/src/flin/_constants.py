"""The worker's constants, which are the same in all of Flin's client packages.

They are specified in docs/internals/worker.md in Flin's repository.
"""

TAKE_WAIT_SECONDS_MIN = 0.02
"""How long a take waits after the previous take returned jobs. Each empty take doubles the wait."""

TAKE_WAIT_SECONDS_MAX = 1.0
"""How long an idle worker's take waits for jobs. A stopping worker waits for the reply."""

LEASE_SECONDS_MIN = 1.0
"""The lower limit of the `lease` option."""

RENEWALS_PER_LEASE = 3
"""How often a lease is renewed within its duration."""

RETRY_AFTER_SECONDS_MIN = 0.1
"""The shortest delay of a `RetryAfter`. A job that returned immediately would starve later jobs."""

REASON_CHARS_MAX = 1000
"""The length at which a failure's reason is truncated."""

ABANDON_AFTER_SECONDS = 2.0
"""How long a handler keeps its slot after its time limit has run out."""

SHUTDOWN_DELAY_SECONDS = 1.0
"""How long a job waits after the shutdown timeout, so that its old handler has time to end."""

STOP_GRACE_SECONDS = 5.0
"""How long a stopping worker or consumer tries to reach the cluster after its last handler."""
