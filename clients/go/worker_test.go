package flin_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"flin.io/flin"
)

func work(t *testing.T, queue *flin.Queue, options flin.WorkOptions, handle func(context.Context, flin.Job) error) *service {
	options.IgnoreSignals = true
	return start(t, func(ctx context.Context) error { return queue.Work(ctx, options, handle) })
}

// blocker is a handler that runs until its context is canceled or the test ends.
type blocker struct {
	test    context.Context
	started chan flin.Job
	causes  chan error
}

func newBlocker(t *testing.T) *blocker {
	return &blocker{test: t.Context(), started: make(chan flin.Job, 100), causes: make(chan error, 100)}
}

func (b *blocker) handle(ctx context.Context, job flin.Job) error {
	b.started <- job
	select {
	case <-ctx.Done():
		b.causes <- context.Cause(ctx)
	case <-b.test.Done():
	}
	return nil
}

func deadReason(t *testing.T, queue *flin.Queue, id string) string {
	t.Helper()
	var info flin.MessageInfo
	eventually(t, "the message is dead", func() bool {
		var err error
		info, err = queue.Find(t.Context(), id)
		succeed(t, err)
		return info.State == flin.Dead
	})
	return info.Reason
}

func TestWorkerRunsEachJobOnceAndBatchesAcknowledgements(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	queue := client.Queue(newName(t, "Q.DELETE"))
	var messages []flin.Message
	for number := range 200 {
		messages = append(messages, flin.Message{Payload: []byte(strconv.Itoa(number)), Group: strconv.Itoa(number % 20)})
	}
	succeed(t, errorOf(queue.PushMany(t.Context(), messages)))

	var mutex sync.Mutex
	var groups [20][]int
	worker := work(t, queue, flin.WorkOptions{Concurrency: 32}, func(_ context.Context, job flin.Job) error {
		number, err := strconv.Atoi(string(job.Payload))
		mutex.Lock()
		defer mutex.Unlock()
		groups[number%20] = append(groups[number%20], number)
		return err
	})
	awaitLengths(t, queue, flin.Lengths{})
	worker.stop(t)

	for _, numbers := range groups {
		equal(t, len(numbers), 10)
		equal(t, slices.IsSorted(numbers), true)
	}
	equal(t, len(proxy.seen("Q.ACK")) < 200, true)
}

func TestRetryAfterDoesNotUseAnAttempt(t *testing.T) {
	t.Parallel()
	queue, _ := newQueue(t)
	succeed(t, queue.Configure(t.Context(), flin.SettingsUpdate{MaxDeliveries: new(1)}))
	push(t, queue, flin.Message{})

	work(t, queue, flin.WorkOptions{}, func(_ context.Context, job flin.Job) error {
		if job.Deliveries < 3 {
			return fmt.Errorf("busy: %w", flin.RetryAfter(time.Millisecond))
		}
		return flin.RetryAfter(time.Hour)
	})
	awaitLengths(t, queue, flin.Lengths{Delayed: 1})
}

func TestPermanentErrorMakesADeadLetterImmediately(t *testing.T) {
	t.Parallel()
	queue, _ := newQueue(t)
	push(t, queue, flin.Message{ID: "a"})

	var runs atomic.Int32
	work(t, queue, flin.WorkOptions{}, func(context.Context, flin.Job) error {
		runs.Add(1)
		return flin.Permanent(errors.New("not a photo"))
	})
	equal(t, deadReason(t, queue, "a"), "not a photo")
	equal(t, runs.Load(), 1)
}

func TestPostponementBeyondTheTimeToLiveMakesADeadLetter(t *testing.T) {
	t.Parallel()
	queue, _ := newQueue(t)
	push(t, queue, flin.Message{ID: "a", TTL: time.Hour})

	var runs atomic.Int32
	work(t, queue, flin.WorkOptions{}, func(context.Context, flin.Job) error {
		runs.Add(1)
		return flin.RetryAfter(2 * time.Hour)
	})
	contain(t, deadReason(t, queue, "a"), "retry after 2h0m0s, but the job would expire")
	equal(t, runs.Load(), 1)
}

func TestRejectedPostponementIsLoggedAndUsesAnAttempt(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, log := proxy.connect()
	queue := client.Queue(newName(t, "Q.DELETE"))
	succeed(t, queue.Configure(t.Context(), flin.SettingsUpdate{MaxDeliveries: new(1)}))
	push(t, queue, flin.Message{})
	proxy.on("Q.NACK", func(args []string, forward func() string) string {
		if args[2] == "POSTPONE" {
			return "-ERR this needs version 0.5.0\r\n"
		}
		return forward()
	})

	work(t, queue, flin.WorkOptions{}, func(context.Context, flin.Job) error { return flin.RetryAfter(time.Hour) })
	awaitLengths(t, queue, flin.Lengths{Dead: 1})
	contain(t, log, "this needs version 0.5.0")
}

func TestShortPostponementIsRaisedToTheMinimum(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{-time.Second, 0, 50 * time.Millisecond} {
		contain(t, flin.RetryAfter(delay), "after 100ms")
	}
}

// wrapperError has methods that panic on a nil receiver.
type wrapperError struct {
	cause error
}

func (e *wrapperError) Error() string { return e.cause.Error() }
func (e *wrapperError) Unwrap() error { return e.cause }

func TestTypedNilErrorFailsTheJob(t *testing.T) {
	t.Parallel()
	queue, _ := newQueue(t)
	succeed(t, queue.Configure(t.Context(), flin.SettingsUpdate{MaxDeliveries: new(1)}))
	push(t, queue, flin.Message{ID: "bare"}, flin.Message{ID: "wrapped", Payload: []byte("wrap")})

	work(t, queue, flin.WorkOptions{}, func(_ context.Context, job flin.Job) error {
		var err *wrapperError
		if len(job.Payload) > 0 {
			return fmt.Errorf("call: %w", err)
		}
		return err
	})
	contain(t, deadReason(t, queue, "bare"), "nil *flin_test.wrapperError")
	contain(t, deadReason(t, queue, "wrapped"), "panic")
}

func TestPanicIsReportedWithItsLocation(t *testing.T) {
	t.Parallel()
	queue, log := newQueue(t)
	succeed(t, queue.Configure(t.Context(), flin.SettingsUpdate{MaxDeliveries: new(1)}))
	push(t, queue, flin.Message{ID: "a"})

	var counts map[string]int
	work(t, queue, flin.WorkOptions{}, func(context.Context, flin.Job) error {
		counts["jobs"]++
		return nil
	})
	contain(t, deadReason(t, queue, "a"), "worker_test.go:")
	contain(t, log, "goroutine")
}

func TestTimeLimitFailsAJobEvenIfItsHandlerHangs(t *testing.T) {
	t.Parallel()
	for name, limits := range map[string]struct{ message, worker time.Duration }{
		"of the message": {message: 2 * time.Second, worker: time.Hour},
		"of the worker":  {worker: 100 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			queue, _ := newQueue(t)
			succeed(t, queue.Configure(t.Context(), flin.SettingsUpdate{MaxDeliveries: new(1)}))
			push(t, queue, flin.Message{ID: "hangs", Timeout: limits.message}, flin.Message{Payload: []byte("next")})

			blocker := newBlocker(t)
			work(t, queue, flin.WorkOptions{Timeout: limits.worker}, func(ctx context.Context, job flin.Job) error {
				if len(job.Payload) == 0 {
					blocker.handle(ctx, job)
					<-t.Context().Done()
				}
				return nil
			})
			failWith(t, receive(t, blocker.causes), flin.ErrTimeLimit)
			contain(t, deadReason(t, queue, "hangs"), "time")
			awaitLengths(t, queue, flin.Lengths{Dead: 1})
		})
	}
}

func TestWorkerThatIsCutOffLosesItsLeaseAndCanStop(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	queue := client.Queue(newName(t, "Q.DELETE"))
	push(t, queue, flin.Message{})
	blocker := newBlocker(t)
	worker := work(t, queue, flin.WorkOptions{Concurrency: 2, Lease: 2 * time.Second}, blocker.handle)

	receive(t, blocker.started)
	proxy.frozen.Store(true)
	failWith(t, receive(t, blocker.causes), flin.ErrLeaseLost)
	worker.stop(t)
}

func TestCancelInterruptsOnlyItsOwnJob(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	queue := client.Queue(newName(t, "Q.DELETE"))
	succeed(t, queue.Configure(t.Context(), flin.SettingsUpdate{Visibility: new(4 * time.Second)}))
	push(t, queue, flin.Message{ID: "a"}, flin.Message{ID: "b"}, flin.Message{ID: "c"})
	blocker := newBlocker(t)
	work(t, queue, flin.WorkOptions{Concurrency: 3}, blocker.handle)
	for range 3 {
		receive(t, blocker.started)
	}

	succeed(t, errorOf(queue.Cancel(t.Context(), "b")))
	failWith(t, receive(t, blocker.causes), flin.ErrLeaseLost)

	// Three more renewals span a whole lease, and each covers both jobs with the queue's duration.
	renewals := len(proxy.seen("Q.EXTEND"))
	eventually(t, "the other leases are renewed together", func() bool {
		shared := slices.DeleteFunc(proxy.seen("Q.EXTEND")[renewals:], func(args []string) bool {
			return args[2] != "4000" || len(args) != 5
		})
		return len(shared) >= 3
	})
	equal(t, len(blocker.causes), 0)
	awaitLengths(t, queue, flin.Lengths{Leased: 2})
}

func TestTakeWithALostReplyIsRecovered(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	queue := client.Queue(newName(t, "Q.DELETE"))
	push(t, queue, flin.Message{Headers: map[string]string{"by": "ada"}})
	proxy.loseReply("Q.TAKE")

	blocker := newBlocker(t)
	work(t, queue, flin.WorkOptions{Lease: time.Hour}, blocker.handle)
	job := receive(t, blocker.started)
	equal(t, job.Deliveries, 1)
	equal(t, job.Headers["by"], "ada")
}

func TestJobIsNotStartedIfItsLeaseEndedInTransit(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, log := proxy.connect()
	queue := client.Queue(newName(t, "Q.DELETE"))
	succeed(t, queue.Configure(t.Context(), flin.SettingsUpdate{MaxDeliveries: new(1)}))
	push(t, queue, flin.Message{})
	proxy.on("Q.TAKE", func(_ []string, forward func() string) string {
		reply := forward()
		for t.Context().Err() == nil {
			if lengths, _ := queue.Lengths(t.Context()); lengths.Dead == 1 {
				break
			}
		}
		return reply
	})

	blocker := newBlocker(t)
	work(t, queue, flin.WorkOptions{Lease: time.Second}, blocker.handle)
	eventually(t, "the worker has moved on", func() bool {
		return strings.Contains(log.String(), "was not started") || len(proxy.seen("Q.TAKE")) > 1
	})
	equal(t, len(blocker.started), 0)
}

func TestAcknowledgementOfAnEndedLeaseIsLogged(t *testing.T) {
	t.Parallel()
	client, log := connect(t, flin.Options{})
	name := newName(t, "Q.DELETE")
	push(t, client.Queue(name), flin.Message{})

	work(t, client.Queue(name), flin.WorkOptions{}, func(ctx context.Context, job flin.Job) error {
		return client.Redis.Do(ctx, "Q.ACK", name, job.Receipt).Err()
	})
	log.await(t, "no longer leased")
}

func TestJobThatItsHandlerHasAcknowledgedIsLeftAlone(t *testing.T) {
	t.Parallel()
	client, log := connect(t, flin.Options{})
	name := newName(t, "Q.DELETE")
	queue := client.Queue(name)
	push(t, queue, flin.Message{})

	worker := work(t, queue, flin.WorkOptions{}, func(ctx context.Context, job flin.Job) error {
		if err := client.Redis.Do(ctx, "Q.ACK", name, job.Receipt).Err(); err != nil {
			return err
		}
		job.MarkAcknowledged()
		return nil
	})
	awaitLengths(t, queue, flin.Lengths{})
	worker.stop(t)
	equal(t, strings.Contains(log.String(), "no longer leased"), false)
}

func TestShutdownIsAnnouncedAndLetsTheJobFinish(t *testing.T) {
	t.Parallel()
	queue, _ := newQueue(t)
	push(t, queue, flin.Message{})

	started := make(chan struct{})
	worker := work(t, queue, flin.WorkOptions{}, func(ctx context.Context, _ flin.Job) error {
		close(started)
		<-flin.Stopping(ctx)
		return ctx.Err()
	})
	receive(t, started)
	worker.stop(t)
	awaitLengths(t, queue, flin.Lengths{})
}

func TestShutdownTimeoutReturnsAJobThatHangsWithoutUsingAnAttempt(t *testing.T) {
	t.Parallel()
	queue, _ := newQueue(t)
	succeed(t, queue.Configure(t.Context(), flin.SettingsUpdate{MaxDeliveries: new(1)}))
	push(t, queue, flin.Message{})

	blocker := newBlocker(t)
	options := flin.WorkOptions{Lease: time.Hour, ShutdownTimeout: 10 * time.Millisecond}
	worker := work(t, queue, options, func(ctx context.Context, job flin.Job) error {
		blocker.handle(ctx, job)
		<-t.Context().Done()
		return nil
	})
	receive(t, blocker.started)
	worker.stop(t)

	failWith(t, receive(t, blocker.causes), flin.ErrShutdown)
	awaitLengths(t, queue, flin.Lengths{Ready: 1})
}

func TestJobThatArrivesAfterAStopIsReturnedUnused(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	queue := client.Queue(newName(t, "Q.DELETE"))
	succeed(t, queue.Configure(t.Context(), flin.SettingsUpdate{MaxDeliveries: new(1)}))
	push(t, queue, flin.Message{})

	ctx, stop := context.WithCancel(t.Context())
	proxy.on("Q.TAKE", func(_ []string, forward func() string) string {
		stop()
		return forward()
	})
	blocker := newBlocker(t)
	succeed(t, queue.Work(ctx, flin.WorkOptions{Lease: time.Hour, IgnoreSignals: true}, blocker.handle))

	equal(t, len(blocker.started), 0)
	awaitLengths(t, queue, flin.Lengths{Ready: 1})
}
