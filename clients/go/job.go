package flin

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// How long a handler keeps its share of the concurrency after its time limit. Go cannot end a
// goroutine, so the worker then continues without it.
const abandonAfter = time.Second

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
		w.giveBack(d, "the lease ended before the worker started the job", "POSTPONE", 0)
	case w.stop.Err() != nil:
		w.giveBack(d, "the worker stopped before it started the job", "POSTPONE", 0)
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

	result := startHandler(ctx, w.handle, d.job)
	lost := d.lease.lost
	for {
		select {
		case err := <-result:
			if context.Cause(ctx) == ErrTimeLimit {
				w.reportTimeLimit(d)
			} else {
				w.settle(d, err)
			}
			return

		case <-lost:
			lost = nil
			// The server ends the lease at the time limit, possibly just before the local timer.
			if !d.earliestDeadline.IsZero() && time.Now().After(d.earliestDeadline) {
				cancel(ErrTimeLimit)
			} else {
				w.log.Warn("flin: the lease of a running job has ended", "id", d.job.ID)
				cancel(ErrLeaseLost)
			}

		case <-limit.Done():
			<-ctx.Done()
			abandon := time.After(abandonAfter)
			w.reportTimeLimit(d)
			w.awaitHandler(d, result, abandon)
			return

		case <-w.overdue:
			cancel(ErrShutdown)
			w.log.Warn("flin: a job did not finish within the shutdown timeout", "id", d.job.ID)
			w.giveBack(d, ErrShutdown.Error())
			return
		}
	}
}

func (w *worker) reportTimeLimit(d delivery) {
	w.log.Warn("flin: a job has exceeded its time limit", "id", d.job.ID)
	w.giveBack(d, ErrTimeLimit.Error())
}

// awaitHandler discards the result of a handler that has exceeded its time limit.
func (w *worker) awaitHandler(d delivery, result <-chan error, abandon <-chan time.Time) {
	select {
	case <-result:
	case <-w.overdue:
	case <-abandon:
		if len(result) == 0 {
			w.log.Warn("flin: a handler ignores its context, and keeps running in the background", "id", d.job.ID)
		}
	}
}

// settle reports a handler's result. Even a lease that counts as lost may still be valid, and the
// server ignores the receipt otherwise.
func (w *worker) settle(d delivery, err error) {
	if err == nil {
		ctx, cancel := w.settleContext()
		defer cancel()
		w.logUnsettled(d, w.acks.submit(ctx, d.job.Receipt)[0])
		return
	}

	reason := fmt.Sprintf("%.1000v", err)
	var options []any
	if retry, ok := errors.AsType[*retryAfterError](err); ok {
		options = []any{"POSTPONE", milliseconds(retry.delay)}
	} else {
		w.log.With("id", d.job.ID).Warn("flin: a job has failed", failureAttrs(err)...)
		if _, ok := errors.AsType[*permanentError](err); ok {
			options = []any{"DEAD", "REASON", reason}
		}
	}

	if missed := w.giveBack(d, reason, options...); missed && !isClosed(d.lease.lost) {
		w.log.Warn("flin: a failed job was no longer leased", "id", d.job.ID)
	}
}

// giveBack returns a job to the queue with Q.NACK, and reports whether its lease had already ended.
// Without options, or if the server rejects them, the job counts as failed for the given reason.
func (w *worker) giveBack(d delivery, reason string, options ...any) (missed bool) {
	w.leases.forget(d.lease)
	ctx, cancel := w.settleContext()
	defer cancel()

	nack := func(options ...any) *request {
		r := newRequest(idempotent, "Q.NACK", w.queue.name, options...)
		r.args = append(r.args, "RECEIPTS", d.job.Receipt)
		r.background = true
		w.queue.client.send(ctx, r)
		return r
	}

	var r *request
	if len(options) > 0 {
		if r = nack(options...); errorCode(r.err) != "" && !isTransient(r.err) {
			w.log.Warn("flin: the server rejected an option, so the job counts as failed",
				"id", d.job.ID, "option", options[0], "error", r.err)
			r = nil
		}
	}
	if r == nil {
		r = nack("REASON", reason)
	}

	w.logUnsettled(d, r.err)
	return r.err == nil && toInt(r.reply) == 0 && !r.uncertain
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
		w.log.Warn("flin: a job could not be settled, and may run again", "id", d.job.ID, "error", err)
	}
}
