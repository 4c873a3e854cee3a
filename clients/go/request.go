package flin

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const (
	// How long an attempt waits for its reply, in addition to any blocking time.
	replyTimeout = 3 * time.Second
	// A write that cannot be retried waits longer, because a late reply is better than none.
	unrepeatableReplyTimeout = 5 * time.Second

	backoffMin = 10 * time.Millisecond
	backoffMax = 250 * time.Millisecond

	// The size of one request of a batch.
	chunkItemsMax = 1000
	chunkBytesMax = 1 << 20

	// A node closes the connection if a request exceeds these limits, which looks like a failure
	// that is worth retrying.
	argumentBytesMax = 16 << 20
	requestBytesMax  = 32 << 20
	// A node counts this many bytes for each argument, in addition to its length.
	argumentOverhead = 32
)

var errTooLarge = errors.New("a value is limited to 16 MiB, and a request to 32 MiB")

// effect says what happens if a request is executed twice.
type effect int

const (
	readOnly effect = iota
	// The second execution is harmless, however late it happens.
	idempotent
	// The second execution could overwrite another client's write, or return a wrong result.
	unrepeatable
)

// request is a command, the rules for retrying it, and eventually its result.
type request struct {
	// The arguments must not share memory with the caller, because an abandoned attempt may still
	// be reading them after the call has returned.
	args   []any
	key    string
	effect effect
	// The arguments to append once an attempt has ended without a result.
	retryArgs []any
	// How long the command blocks in the server.
	block time.Duration
	// If this is not zero, it replaces the default reply timeout.
	replyTimeout time.Duration
	// Whether the request belongs to a worker or a consumer. Such a request uses a separate pool.
	background bool
	// Once this channel is closed, the request is only retried if its outcome is unknown.
	stop <-chan struct{}

	reply any
	err   error
	// Whether an attempt may have been executed although its reply did not arrive.
	uncertain bool
	// When the last attempt started. The server cannot have executed that attempt earlier.
	sentAt   time.Time
	timeouts int
	lastNode *node
}

// newRequest returns a request for a command whose first argument is its key.
func newRequest(effect effect, command, key string, args ...any) *request {
	return &request{args: append([]any{command, key}, args...), key: key, effect: effect}
}

// do sends a request on behalf of the application, within the client's time limit.
func (c *Client) do(ctx context.Context, r *request) (any, error) {
	ctx, cancel := c.limit(ctx)
	defer cancel()

	c.send(ctx, r)
	return r.reply, r.err
}

// doInBackground sends a request of a worker or a consumer, and retries it until ctx is done.
func (c *Client) doInBackground(ctx context.Context, r *request) (any, error) {
	r.background = true
	c.send(ctx, r)
	return r.reply, r.err
}

// send retries the requests until each has a result or ctx is done.
func (c *Client) send(ctx context.Context, requests ...*request) {
	var pending []*request
	for _, r := range requests {
		r.err = checkSize(r.args)
		if r.err == nil {
			pending = append(pending, r)
		}
	}

	backoff := backoffMin
	for attempts := 1; len(pending) > 0 && ctx.Err() == nil; attempts++ {
		c.attempt(ctx, pending)
		pending = slices.DeleteFunc(pending, func(r *request) bool {
			return !r.shouldRetry(attempts)
		})
		if len(pending) == 0 {
			break
		}

		// The jitter keeps clients from retrying in lockstep.
		if !pause(ctx, backoff/2+rand.N(backoff/2)) {
			break
		}
		backoff = min(2*backoff, backoffMax)

		// A redirect is routine, and an outage deserves only one warning for each request.
		first := pending[0]
		level := slog.LevelDebug
		if attempts == 1 && errorCode(first.err) != "MOVED" {
			level = slog.LevelWarn
		}
		c.log().Log(ctx, level, "flin: retrying a command",
			"command", first.args[0], "error", first.err)
	}

	// Any request that is still pending has run out of time.
	for _, r := range pending {
		r.interrupt(contextError(ctx))
	}

	for _, r := range requests {
		r.err = classify(r.err)
		if r.err != nil && r.uncertain && r.effect != readOnly {
			r.err = fmt.Errorf("%w: %w", ErrUnknownOutcome, r.err)
		}
	}
}

// attempt sends each request once, with one pipeline for each node.
func (c *Client) attempt(ctx context.Context, requests []*request) {
	now := time.Now()
	for _, r := range requests {
		r.sentAt = now
	}

	if c.cluster == nil || c.Redis != c.cluster.redis {
		exchangeWithClient(ctx, c.Redis, requests)
		return
	}

	pipelines := c.cluster.route(requests)
	var running sync.WaitGroup
	for node, pipeline := range pipelines {
		if len(pipelines) == 1 {
			node.exchange(ctx, pipeline)
		} else {
			running.Go(func() { node.exchange(ctx, pipeline) })
		}
	}
	running.Wait()
}

// record stores the result of an attempt. sent is false if the command cannot have reached a node.
func (r *request) record(reply any, err error, sent bool) {
	// If one shard has failed, the other shards may have executed their parts of the command.
	if err == nil && r.effect == idempotent {
		err = transientElement(reply)
		if err != nil {
			r.uncertain = true
		}
	}

	// An error without a code comes from the network, so the node may have executed the command.
	code := errorCode(err)
	if err != nil && sent && (code == "" || code == "UNKNOWNOUTCOME") {
		r.uncertain = true
	}
	if errors.Is(err, errNoReply) {
		r.timeouts++
	}

	// When the context ends, the previous attempt's error says more about the cause.
	if !isInterruption(err) || r.err == nil {
		r.reply = reply
		r.err = err
	}
}

// transientElement returns the first transient error in an array. A command that writes to several
// shards reports the failure of one shard in this way.
func transientElement(reply any) error {
	for _, element := range toSlice(reply) {
		if err, ok := element.(error); ok && isTransient(err) {
			return err
		}
	}
	return nil
}

func (r *request) shouldRetry(attempts int) bool {
	if !isTransient(r.err) {
		return false
	}
	if r.uncertain {
		return r.effect != unrepeatable
	}

	// An untrusted certificate is a configuration error, unless another node has a better one.
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](r.err)
	if untrusted && !r.background {
		return attempts < 4
	}
	return !isClosed(r.stop)
}

// interrupt ends a request with the context's error, and keeps the last attempt's error too.
func (r *request) interrupt(cause error) {
	switch {
	case r.err == nil || isInterruption(r.err):
		r.err = cause
	case !errors.Is(r.err, cause):
		r.err = fmt.Errorf("%w (last error: %w)", cause, r.err)
	}
}

func isInterruption(err error) bool {
	return err == context.Canceled || err == context.DeadlineExceeded
}

// contextError is like ctx.Err, but also recognizes a batch that was canceled because the deadline
// of its last caller had passed.
func contextError(ctx context.Context) error {
	if cause := context.Cause(ctx); cause == context.DeadlineExceeded {
		return cause
	}
	return ctx.Err()
}

// nextArgs returns a copy of the arguments for the next attempt.
func (r *request) nextArgs() []any {
	if r.uncertain {
		return slices.Concat(r.args, r.retryArgs)
	}
	return slices.Clone(r.args)
}

// attemptTimeout returns how long to wait for the replies to a pipeline.
func attemptTimeout(requests []*request) time.Duration {
	var wait time.Duration
	var transfer time.Duration
	for _, r := range requests {
		timeout := replyTimeout
		if r.replyTimeout != 0 {
			timeout = r.replyTimeout
		} else if r.effect == unrepeatable {
			timeout = unrepeatableReplyTimeout
		}

		// The size of the reply is unknown, so repeated timeouts allow for a slower transfer.
		wait = max(wait, r.block+timeout*time.Duration(min(1+r.timeouts/2, 4)))

		// A large request gets a second per MiB, and half a millisecond per argument.
		transfer += time.Duration(argumentBytes(r.args)) * time.Second / (1 << 20)
		transfer += time.Duration(len(r.args)) * time.Millisecond / 2
	}
	return wait + transfer
}

func argumentBytes(args []any) int {
	size := argumentOverhead * len(args)
	for _, arg := range args {
		size += len(toString(arg))
	}
	return size
}

func checkSize(args []any) error {
	if argumentBytes(args) > requestBytesMax {
		return errTooLarge
	}
	for _, arg := range args {
		if len(toString(arg)) > argumentBytesMax {
			return errTooLarge
		}
	}
	return nil
}

// chunkLength returns how many of the items, counted from the start, fit in one request. The result
// is at least 1 unless items is empty.
func chunkLength[T any](items []T, size func(T) int) int {
	total := 0
	for index, item := range items {
		total += size(item)
		if index == chunkItemsMax || (index > 0 && total > chunkBytesMax) {
			return index
		}
	}
	return len(items)
}

// pause sleeps for the given duration. It returns false if ctx is done first.
func pause(ctx context.Context, duration time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(duration):
		return ctx.Err() == nil
	}
}

func isClosed(channel <-chan struct{}) bool {
	select {
	case <-channel:
		return true
	default:
		return false
	}
}
