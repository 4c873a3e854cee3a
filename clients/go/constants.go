package flin

import "time"

// The worker's constants are the same in all of Flin's client packages. They are specified in
// docs/internals/worker.md in Flin's repository.
const (
	// How long a take waits after the previous take returned jobs. Each empty take doubles it.
	takeWaitMin = 20 * time.Millisecond
	// How long an idle worker's take waits for jobs. A stopping worker waits for the reply.
	takeWaitMax = 1 * time.Second
	// The lower limit of [WorkOptions.Lease].
	leaseMin = 1 * time.Second
	// How often a lease is renewed within its duration.
	renewalsPerLease = 3
	// The shortest delay of a [RetryAfter]. A job that returned immediately would starve others.
	retryAfterMin = 100 * time.Millisecond
	// The length at which a failure's reason is truncated.
	reasonCharsMax = 1000
	// How long a handler keeps its slot after its time limit. Go cannot end a goroutine, so the
	// worker then continues without the handler.
	abandonAfter = 2 * time.Second
	// How long a job waits after the shutdown timeout, so that its old handler has time to end.
	shutdownDelay = 1 * time.Second
	// How long a stopping worker or consumer tries to reach the cluster.
	stopGrace = 5 * time.Second
)
