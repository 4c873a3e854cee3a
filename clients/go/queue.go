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

// Queue is a queue. [Client.Queue] returns one.
type Queue struct {
	client *Client
	name   string
}

// Message is what [Queue.Push] adds.
type Message struct {
	Payload []byte
	Headers map[string]string
	// A message whose ID the queue has seen lately is not added.
	ID string
	// The messages of one Group run one at a time, in order.
	Group string
	// Priority is from 0 to 9. The highest runs first.
	Priority int
	Delay    time.Duration
	// Without a TTL the settings of the queue decide.
	TTL time.Duration
}

// Job is a message that is leased to a worker.
type Job struct {
	ID      int64
	Payload []byte
	Headers map[string]string
	// Deliveries says how often it has been delivered, this time included.
	Deliveries int64
	// Receipt is for Q.ACK in a transaction or script of your own.
	Receipt string
}

// WorkOptions are the options of [Queue.Work].
type WorkOptions struct {
	// Concurrency is the most jobs at once; 1 by default.
	Concurrency int
	// Lease is how long the jobs of a worker wait after it has died; 30 seconds by default. Jobs may take longer.
	Lease time.Duration
}

// ErrLeaseLost is the cause of a job's context if its lease has ended. Another worker may have the message.
var ErrLeaseLost = errors.New("flin: the lease of the job has ended")

// Push adds a message once, also if a failover makes it send the message again, and returns its number.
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

// Remove removes a message that is ready, delayed or dead. After a failover, false may mean that it has.
func (q *Queue) Remove(ctx context.Context, number int64) (bool, error) {
	return q.client.send(ctx, "Q.REMOVE", q.name, number).Bool()
}

// Work calls handle for each message, and outlives failovers. The message is acknowledged if handle returns nil.
// After an error or a panic it is given back, and waits for the retry delay of the queue.
//
// It ends with ctx, or on SIGTERM or SIGINT, once the jobs that it has begun are done. The context of a job
// ends only with [ErrLeaseLost].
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

// run does a job, and tells the queue how it has ended.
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
