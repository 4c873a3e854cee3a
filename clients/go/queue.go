package flin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// Queue is a handle to a queue, returned by [Client.Queue].
type Queue struct {
	client *Client
	name   string
}

// Message is a message for [Queue.Push].
type Message struct {
	Payload []byte
	Headers map[string]string
	// ID deduplicates messages. The message is not added if the queue has recently seen this ID.
	ID string
	// Group is the FIFO group. Messages in the same group run one at a time, in order.
	Group string
	// Priority ranges from 0 to 9. Messages with a higher priority run first.
	Priority int
	Delay    time.Duration
	// TTL is the message's time to live. If it is zero, the queue's setting applies.
	TTL time.Duration
}

// Job is a message that is leased to a worker.
type Job struct {
	ID      int64
	Payload []byte
	Headers map[string]string
	// Deliveries is the number of times the message has been delivered, including this time.
	Deliveries int64
	// Receipt lets you call Q.ACK in your own transaction or script.
	Receipt string
}

// WorkOptions configures [Queue.Work].
type WorkOptions struct {
	// Concurrency is the maximum number of concurrent jobs. The default is 1.
	Concurrency int
	// Lease is how long a crashed worker's jobs wait before they are redelivered. The default is 30
	// seconds. Leases are renewed, so jobs may run for longer.
	Lease time.Duration
}

// ErrLeaseLost is the cancellation cause of a job's context when the job's lease has expired.
// Another worker may have received the message.
var ErrLeaseLost = errors.New("flin: the lease of the job has ended")

// Push adds a message and returns its number. The message is only added once, even if a failover
// forces a retry.
func (q *Queue) Push(ctx context.Context, message Message) (int64, error) {
	words := []any{"Q.PUSH", q.name, "ID", cmp.Or(message.ID, rand.Text()), "PRIORITY", message.Priority}
	words = append(words, "DELAY", milliseconds(message.Delay))
	if message.Group != "" {
		words = append(words, "GROUP", message.Group)
	}
	if message.TTL != 0 {
		words = append(words, "TTL", milliseconds(message.TTL))
	}
	for name, value := range message.Headers {
		words = append(words, "HEADER", name, value)
	}

	numbers, err := q.client.send(ctx, append(words, "VALUES", message.Payload)...).Int64Slice()
	if err != nil {
		return 0, fmt.Errorf("flin: push to %s: %w", q.name, err)
	}
	return numbers[0], nil
}

// Remove removes a ready, delayed or dead message. After a failover, it may return false even
// though it removed the message.
func (q *Queue) Remove(ctx context.Context, number int64) (bool, error) {
	return q.client.send(ctx, "Q.REMOVE", q.name, number).Bool()
}

// Work calls handle for each message, and keeps running through failovers. If handle returns nil,
// the message is acknowledged. After an error or a panic, the message returns to the queue and is
// redelivered after the queue's retry delay.
//
// When ctx is done, or on SIGTERM or SIGINT, Work finishes the running jobs and returns. A job's
// context is only canceled early with [ErrLeaseLost].
func (q *Queue) Work(ctx context.Context, options WorkOptions, handle func(context.Context, Job) error) error {
	concurrency, lease := cmp.Or(options.Concurrency, 1), cmp.Or(options.Lease, 30*time.Second)
	if concurrency < 1 || lease < time.Second {
		return errors.New("flin: Concurrency must be at least 1, and Lease at least a second")
	}
	ctx, cancel := untilSignal(ctx)
	defer cancel()
	var running sync.WaitGroup
	defer running.Wait()

	finished, free := make(chan struct{}, concurrency), concurrency
	for {
		for free == 0 || len(finished) > 0 {
			<-finished
			free++
		}
		if ctx.Err() != nil {
			return nil
		}

		jobs, err := q.take(ctx, free, lease)
		if err != nil {
			return fmt.Errorf("flin: take from %s: %w", q.name, err)
		}
		free -= len(jobs)
		for _, job := range jobs {
			running.Go(func() {
				q.run(context.WithoutCancel(ctx), job, lease, handle)
				finished <- struct{}{}
			})
		}
	}
}

func (q *Queue) take(ctx context.Context, count int, lease time.Duration) ([]Job, error) {
	words := []any{"Q.TAKE", q.name, "COUNT", count, "VISIBLE", milliseconds(lease), "WAIT", milliseconds(wait)}
	taken, err := q.client.insist(ctx, words...).Slice()
	var jobs []Job
	for _, message := range taken {
		parts := message.([]any)
		jobs = append(jobs, Job{
			ID:         parts[0].(int64),
			Receipt:    parts[1].(string),
			Payload:    []byte(parts[2].(string)),
			Deliveries: parts[3].(int64),
			Headers:    toMap(parts[4]),
		})
	}
	return jobs, lasting(err)
}

// run executes a job and reports the outcome to the queue.
func (q *Queue) run(ctx context.Context, job Job, lease time.Duration, handle func(context.Context, Job) error) {
	leased, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() {
		for pause(leased, lease/3) {
			isRenewed, err := q.client.insist(leased, "Q.EXTEND", q.name, milliseconds(lease), job.Receipt).Bool()
			if err == nil && !isRenewed {
				end(ErrLeaseLost)
			}
		}
	}()

	outcome := []any{"Q.ACK", q.name, job.Receipt}
	if err := guarded(leased, handle, job); err != nil {
		slog.Warn("flin: a job has failed", "queue", q.name, "id", job.ID, "error", err)
		outcome = []any{"Q.NACK", q.name, "REASON", fmt.Sprintf("%.1000s", err), "RECEIPTS", job.Receipt}
	}
	if err := q.client.send(ctx, outcome...).Err(); err != nil {
		slog.Warn("flin: a job could not be settled, and runs again", "queue", q.name, "id", job.ID, "error", err)
	}
}
