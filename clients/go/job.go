package flin

import (
	"context"
	"time"
)

// delivery is a job with its lease and its time limit.
type delivery struct {
	job   Job
	lease *lease
	// The server enforces its time limit somewhere between these two times. Both are zero if the
	// server has no limit.
	earliestDeadline time.Time
	deadline         time.Time
}

// run executes a job and reports the outcome to the queue.
func (w *worker) run(d delivery) {
	defer w.leases.forget(d.lease)

	select {
	case <-d.lease.confirmed:
	case <-d.lease.lost:
	case <-w.stop.Done():
	}

	switch {
	case isClosed(d.lease.lost):
		w.log.Warn("flin: a job was not started, because its lease had ended", "id", d.job.ID)
		reason := "the lease ended before the worker started the job"
		w.giveBack(d, nack{mode: "POSTPONE", reason: reason})
	case w.stop.Err() != nil:
		reason := "the worker stopped before it started the job"
		w.giveBack(d, nack{mode: "POSTPONE", reason: reason})
	default:
		w.supervise(d)
	}
}

// supervise runs the handler, and interrupts it when the job may no longer run.
func (w *worker) supervise(d delivery) {
	ctx, cancel := context.WithCancelCause(handlerContext(w.stop))
	defer cancel(nil)

	if d.deadline.IsZero() && w.options.Timeout > 0 {
		d.deadline = time.Now().Add(w.options.Timeout)
	}

	// The time limit has its own context, because it still applies after the lease is lost.
	limit := context.Background()
	if !d.deadline.IsZero() {
		var releaseLimit context.CancelFunc
		limit, releaseLimit = context.WithDeadline(limit, d.deadline)
		defer releaseLimit()

		var releaseDeadline context.CancelFunc
		ctx, releaseDeadline = context.WithDeadlineCause(ctx, d.deadline, ErrTimeLimit)
		defer releaseDeadline()
	}

	d.job.onAcknowledged = func() {
		d.lease.acknowledged.Store(true)
		w.leases.forget(d.lease)
	}

	result := startHandler(ctx, w.handle, d.job)
	lost := d.lease.lost
	for {
		select {
		case failed := <-result:
			if context.Cause(ctx) == ErrTimeLimit {
				w.reportTimeLimit(d)
			} else {
				w.settle(d, failed)
			}
			return

		case <-lost:
			// A nil channel blocks forever, so this case only runs once.
			lost = nil

			// The server ends the lease at the time limit, possibly just before the local timer.
			if !d.earliestDeadline.IsZero() && time.Now().After(d.earliestDeadline) {
				cancel(ErrTimeLimit)
			} else {
				w.log.Warn("flin: the lease of a running job has ended", "id", d.job.ID)
				cancel(ErrLeaseLost)
			}

		case <-limit.Done():
			// The handler's context has the same deadline, and must end before the job is returned.
			<-ctx.Done()
			abandon := time.After(abandonAfter)
			w.reportTimeLimit(d)
			w.awaitHandler(d, result, abandon)
			return

		case <-w.overdue:
			cancel(ErrShutdown)
			w.log.Warn("flin: a job did not finish within the shutdown timeout", "id", d.job.ID)
			w.giveBack(d, nack{mode: "POSTPONE", delay: shutdownDelay, reason: ErrShutdown.Error()})
			return
		}
	}
}

func (w *worker) reportTimeLimit(d delivery) {
	w.log.Warn("flin: a job has exceeded its time limit", "id", d.job.ID)
	w.giveBack(d, nack{reason: ErrTimeLimit.Error()})
}

// awaitHandler discards the result of a handler that has exceeded its time limit.
func (w *worker) awaitHandler(d delivery, result <-chan *failure, abandon <-chan time.Time) {
	select {
	case <-result:
	case <-w.overdue:
	case <-abandon:
		if len(result) == 0 {
			w.log.Warn("flin: a handler ignores its context, and keeps running in the background",
				"id", d.job.ID)
		}
	}
}

// settle reports a handler's result, even if the worker considers the lease lost. The lease may
// still be valid, and the server ignores the receipt if it is not.
func (w *worker) settle(d delivery, failed *failure) {
	if failed == nil {
		w.acknowledge(d)
		return
	}

	n := nack{reason: failed.reason}
	if failed.retryAfter > 0 {
		n.mode = "POSTPONE"
		n.delay = failed.retryAfter
		n.delayRequested = true
	} else {
		w.log.With("id", d.job.ID).Warn("flin: a job has failed", failed.attrs()...)
		if failed.permanent {
			n.mode = "DEAD"
		}
	}

	missed := w.giveBack(d, n)
	if missed && !isClosed(d.lease.lost) {
		w.log.Warn("flin: a failed job was no longer leased", "id", d.job.ID)
	}
}

func (w *worker) acknowledge(d delivery) {
	if d.lease.acknowledged.Load() {
		return
	}

	ctx, cancel := w.settleContext()
	defer cancel()
	w.logUnsettled(d, w.acks.submit(ctx, d.job.Receipt)[0])
}

// giveBack returns a job to the queue, and reports whether its lease had already ended.
func (w *worker) giveBack(d delivery, n nack) (missed bool) {
	if d.lease.acknowledged.Load() {
		return false
	}

	w.leases.forget(d.lease)
	ctx, cancel := w.settleContext()
	defer cancel()

	for {
		r := newRequest(idempotent, "Q.NACK", w.queue.name, n.args(d.job.Receipt)...)
		reply, err := w.queue.client.doInBackground(ctx, r)

		// An ordinary failure has no fallback.
		rejected := errorCode(err) != "" && !isTransient(err)
		if !rejected || n.mode == "" {
			w.logUnsettled(d, err)
			return err == nil && toInt(reply) == 0 && !r.uncertain
		}

		w.log.Warn("flin: the server rejected an option, so the job counts as failed",
			"id", d.job.ID, "option", n.mode, "error", err)
		n = n.fallback(err)
	}
}

// settleContext limits the time for reporting an outcome, more tightly if the worker is stopping.
func (w *worker) settleContext() (context.Context, context.CancelFunc) {
	graceful, cancelGrace := withGrace(w.stop)
	ctx, cancelLimit := w.queue.client.limit(graceful)
	return ctx, func() {
		cancelLimit()
		cancelGrace()
	}
}

func (w *worker) logUnsettled(d delivery, err error) {
	if err != nil {
		w.log.Warn("flin: a job could not be settled, and may run again",
			"id", d.job.ID, "error", err)
	}
}
