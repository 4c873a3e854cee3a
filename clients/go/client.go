// Package flin provides producers, workers and topic consumers for Flin. For everything else, use
// go-redis directly.
package flin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// How long to keep retrying a command, and the pause between attempts.
	patience   = 30 * time.Second
	retryPause = 200 * time.Millisecond
	// How long one blocking command waits for work. A stopping worker waits for the command's
	// reply, so that it does not leave a leased message behind.
	wait = time.Second
)

// Client provides queues and topics on top of a go-redis client. It is safe for concurrent use.
type Client struct {
	// Redis is the underlying client. Its ReadTimeout must be longer than one second. Each worker
	// and each shard being consumed holds a pooled connection, so PoolSize must exceed their total
	// number.
	Redis redis.UniversalClient
}

// Connect returns a client for a URL such as rediss://:password@host:6380.
func Connect(url string) (*Client, error) {
	options, err := redis.ParseURL(url)
	if err != nil {
		return nil, fmt.Errorf("flin: %w", err)
	}
	if options.ReadTimeout == 0 {
		options.ReadTimeout = 15 * time.Second
	}
	// A large pool is cheap, because connections are only opened on demand.
	if options.PoolSize == 0 {
		options.PoolSize = 1024
	}
	return &Client{Redis: redis.NewClient(options)}, nil
}

// Queue returns the queue with the given name. Pushing the first message creates the queue.
func (c *Client) Queue(name string) *Queue {
	return &Queue{client: c, name: name}
}

// Topic returns the topic with the given name. Reuse the result, because it tracks the sequence
// numbers that deduplicate retries.
func (c *Client) Topic(name string) *Topic {
	return &Topic{client: c, name: name}
}

// send sends a command that is safe to retry, and retries it until patience has elapsed.
func (c *Client) send(ctx context.Context, words ...any) *redis.Cmd {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return c.insist(ctx, words...)
}

// insist retries a command until it has a result or ctx is done. It always waits for the reply to
// the current attempt.
func (c *Client) insist(ctx context.Context, words ...any) *redis.Cmd {
	for level := slog.LevelWarn; ; level = slog.LevelDebug {
		cmd := c.Redis.Do(context.WithoutCancel(ctx), words...)
		if !isTransient(cmd.Err()) || !pause(ctx, retryPause) {
			return cmd
		}
		slog.Log(ctx, level, "flin: repeating a command", "command", words[0], "error", cmd.Err())
	}
}

// isTransient reports whether retrying the command may succeed.
func isTransient(err error) bool {
	var reply redis.Error
	if !errors.As(err, &reply) {
		return err != nil && !errors.Is(err, redis.ErrClosed)
	}
	code, _, _ := strings.Cut(reply.Error(), " ")
	return slices.Contains([]string{"TRYAGAIN", "CLUSTERDOWN", "LOADING", "UNKNOWNOUTCOME"}, code)
}

// lasting returns err if it is permanent, and nil otherwise.
func lasting(err error) error {
	if isTransient(err) || errors.Is(err, redis.Nil) {
		return nil
	}
	return err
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

// untilSignal returns a context that is also canceled on SIGTERM or SIGINT.
func untilSignal(ctx context.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(ctx, syscall.SIGTERM, os.Interrupt)
}

// guarded calls handle and converts a panic into an error.
func guarded[T any](ctx context.Context, handle func(context.Context, T) error, item T) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	return handle(ctx, item)
}

// milliseconds rounds up, so that a short duration does not become zero.
func milliseconds(duration time.Duration) int64 {
	return (duration + time.Millisecond - 1).Milliseconds()
}

// toMap converts a RESP3 map, or a list of alternating names and values, to a map of strings.
func toMap(reply any) map[string]string {
	found := map[string]string{}
	switch reply := reply.(type) {
	case map[any]any:
		for name, value := range reply {
			found[fmt.Sprint(name)] = fmt.Sprint(value)
		}
	case []any:
		for at := 0; at+1 < len(reply); at += 2 {
			found[fmt.Sprint(reply[at])] = fmt.Sprint(reply[at+1])
		}
	}
	return found
}
