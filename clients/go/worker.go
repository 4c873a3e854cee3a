package flin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// Job is a message that is leased to a worker.
type Job struct {
	ID      int64
	Payload []byte
	Headers map[string]string
	// Deliveries is the number of times the message has been delivered, including this time.
	Deliveries int64
	// Receipt lets you call Q.ACK in your own transaction or script.
	Receipt string

	onAcknowledged func()
}

// MarkAcknowledged tells the worker that you have sent Q.ACK yourself, so that it leaves the
// message alone.
func (j Job) MarkAcknowledged() {
	if j.onAcknowledged != nil {
		j.onAcknowledged()
	}
}

// WorkOptions configures [Queue.Work].
type WorkOptions struct {
	// Concurrency is the maximum number of concurrent jobs. The default is 1.
	Concurrency int
	// Lease is how long a crashed worker's jobs wait before they are redelivered. The default is
	// the queue's [Settings.Visibility]. Leases are renewed, so jobs may run for longer.
	Lease time.Duration
	// Timeout is the time limit of jobs that have none from their message or their queue. By
	// default, there is no limit.
	Timeout time.Duration
	// ShutdownTimeout is how long a stopping worker waits for its jobs. It then cancels them with
	// [ErrShutdown] and returns them to the queue without using an attempt. By default, it waits
	// until they finish.
	ShutdownTimeout time.Duration
	// IgnoreSignals leaves SIGTERM and SIGINT to the application, so that only the context stops
	// the worker. Set it if the worker is part of a larger service.
	IgnoreSignals bool
}

// These errors say why a job's context was canceled. [context.Cause] returns them.
var (
	// ErrLeaseLost means that the job's lease has expired, or that the job was canceled. Another
	// worker may have received the message.
	ErrLeaseLost = errors.New("flin: the lease of the job has ended")
	// ErrTimeLimit means that the job has exceeded its time limit, which counts as a failed
	// attempt.
	ErrTimeLimit = errors.New("flin: the job has exceeded its time limit")
	// ErrShutdown means that the job did not finish within [WorkOptions.ShutdownTimeout].
	ErrShutdown = errors.New("flin: the worker shut down before the job finished")
)

// Work calls handle for each message, and keeps running through failovers. If handle returns nil,
// the message is acknowledged. After an error or a panic, the message returns to the queue and is
// redelivered after the queue's retry delay. [RetryAfter] and [Permanent] override that.
//
// When ctx is done, or on SIGTERM or SIGINT, Work starts no more jobs, finishes the running jobs
// and returns nil. A second signal ends the process. A handler learns of the shutdown through
// [Stopping]. Its context is only canceled with [ErrLeaseLost], [ErrTimeLimit] or [ErrShutdown].
func (q *Queue) Work(
	ctx context.Context,
	options WorkOptions,
	handle func(context.Context, Job) error,
) error {
	switch {
	case options.Concurrency < 0:
		return errors.New("flin: Concurrency must not be negative")
	case options.Lease != 0 && options.Lease < leaseMin:
		return errors.New("flin: Lease must be at least a second")
	case options.Timeout < 0 || options.ShutdownTimeout < 0:
		return errors.New("flin: Timeout and ShutdownTimeout must not be negative")
	case handle == nil:
		return errors.New("flin: the handler must not be nil")
	}

	log := q.client.log().With("queue", q.name)
	stop, requestStop := context.WithCancel(ctx)
	defer requestStop()
	if !options.IgnoreSignals {
		restoreSignals := watchSignals(log, requestStop)
		defer restoreSignals()
	}

	w := &worker{
		queue:    q,
		options:  options,
		handle:   handle,
		log:      log,
		stop:     stop,
		overdue:  make(chan struct{}),
		leases:   newLeaseKeeper(q, log),
		name:     rand.Text(),
		sequence: 1,
	}
	w.acks.size = func(receipt string) int { return len(receipt) }
	w.acks.flush = w.flushAcks

	// Renewals and the shutdown timer continue until the last job has been settled.
	var background sync.WaitGroup
	defer background.Wait()
	alive, finish := context.WithCancel(context.WithoutCancel(ctx))
	defer finish()
	background.Go(func() { w.leases.run(alive) })
	background.Go(func() { w.enforceShutdownTimeout(alive) })

	err := w.takeUntilStopped()
	requestStop()
	w.jobs.Wait()
	return wrap(err, "take from", q.name)
}

// worker is one call to [Queue.Work].
type worker struct {
	queue   *Queue
	options WorkOptions
	handle  func(context.Context, Job) error
	log     *slog.Logger
	// This context is done once the worker has been asked to stop.
	stop context.Context
	// This channel is closed when the shutdown timeout has elapsed.
	overdue chan struct{}

	jobs   sync.WaitGroup
	leases *leaseKeeper
	acks   batcher[string]

	// The name and the sequence number identify a take, so that a retry can recover the messages
	// of a lost reply.
	name     string
	sequence int64
}

func (w *worker) enforceShutdownTimeout(alive context.Context) {
	<-w.stop.Done()
	if w.options.ShutdownTimeout > 0 && pause(alive, w.options.ShutdownTimeout) {
		close(w.overdue)
	}
}

// takeUntilStopped takes a message for each free slot, and runs each job in its own goroutine.
func (w *worker) takeUntilStopped() error {
	free := cmp.Or(w.options.Concurrency, 1)
	finished := make(chan struct{}, free)
	wait := takeWaitMax
	for w.stop.Err() == nil {
		// Collect the slots of all finished jobs first, so that one take can fill them.
		if free <= 0 || len(finished) > 0 {
			select {
			case <-finished:
				free++
			case <-w.stop.Done():
			}
			continue
		}

		deliveries, err := w.take(min(free, chunkItemsMax), wait)
		if err != nil && !isTransient(err) {
			return err
		}

		// A long wait on a busy sharded queue can miss a wake-up, so waits start short after a job.
		if len(deliveries) > 0 {
			wait = takeWaitMin
		} else {
			wait = min(2*wait, takeWaitMax)
		}

		free -= len(deliveries)
		for _, d := range deliveries {
			w.jobs.Go(func() {
				w.run(d)
				finished <- struct{}{}
			})
		}
	}
	return nil
}

// take leases up to count messages. After a stop, it still waits for the reply, so that the
// messages can be returned instead of waiting for their leases to expire.
func (w *worker) take(count int, wait time.Duration) ([]delivery, error) {
	r := newRequest(idempotent, "Q.TAKE", w.queue.name, "COUNT", count)
	if w.options.Lease != 0 {
		r.args = append(r.args, "VISIBLE", milliseconds(w.options.Lease))
	}
	r.args = append(r.args, "WAIT", milliseconds(wait), "ONCE", w.name, w.sequence)
	r.retryArgs = []any{"RETRY"}
	r.block = wait
	r.stop = w.stop.Done()

	ctx, cancel := withGrace(w.stop)
	defer cancel()
	reply, err := w.queue.client.doInBackground(ctx, r)
	if err != nil || len(toSlice(reply)) == 0 {
		return nil, err
	}
	w.sequence++

	var deliveries []delivery
	for _, row := range toSlice(reply) {
		deliveries = append(deliveries, w.accept(row, r.sentAt))
	}
	return deliveries, nil
}

// accept parses one row of the reply to a take that was sent at sentAt, and starts to renew the
// job's lease.
func (w *worker) accept(row any, sentAt time.Time) delivery {
	job := Job{
		ID:         toInt(at(row, 0)),
		Receipt:    toString(at(row, 1)),
		Payload:    []byte(toString(at(row, 2))),
		Deliveries: toInt(at(row, 3)),
		Headers:    toStringMap(at(row, 4)),
	}
	leaseDuration := toDuration(at(row, 5))
	timeout := toDuration(at(row, 6))

	d := delivery{job: job, lease: w.leases.track(job.Receipt, leaseDuration, sentAt)}
	if timeout > 0 {
		d.deadline = time.Now().Add(timeout)
		d.earliestDeadline = sentAt.Add(timeout)
	}
	return d
}

func (w *worker) flushAcks(ctx context.Context, receipts []string) []error {
	r := newRequest(idempotent, "Q.ACK", w.queue.name, toArgs(receipts)...)
	reply, err := w.queue.client.doInBackground(ctx, r)

	// After a retry, the first attempt may have acknowledged the missing jobs.
	missing := len(receipts) - int(toInt(reply))
	if err == nil && missing > 0 && !r.uncertain {
		w.log.Warn("flin: finished jobs were no longer leased, and may run again", "jobs", missing)
	}
	return slices.Repeat([]error{err}, len(receipts))
}
