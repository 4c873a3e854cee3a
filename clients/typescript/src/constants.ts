/**
 * The worker's constants, which are the same in all of Flin's client packages. They are specified
 * in docs/internals/worker.md in Flin's repository.
 */

/** How long a take waits after the previous take returned jobs. Each empty take doubles it. */
export const TAKE_WAIT_MS_MIN = 20;

/** How long an idle worker's take waits for jobs. A stopping worker waits for the reply. */
export const TAKE_WAIT_MS_MAX = 1000;

/** The lower limit of the `leaseMs` option. */
export const LEASE_MS_MIN = 1000;

/** How often a lease is renewed within its duration. */
export const RENEWALS_PER_LEASE = 3;

/** The shortest delay of a `RetryAfter`. A job that returned immediately would starve others. */
export const RETRY_AFTER_MS_MIN = 100;

/** The length at which a failure's reason is truncated. */
export const REASON_CHARS_MAX = 1000;

/** How long a handler keeps its slot after its time limit has run out. */
export const ABANDON_AFTER_MS = 2000;

/** How long a job waits after the shutdown timeout, so that its old handler has time to end. */
export const SHUTDOWN_DELAY_MS = 1000;

/** How long a stopping worker or consumer tries to reach the cluster after its last handler. */
export const STOP_GRACE_MS = 5000;
