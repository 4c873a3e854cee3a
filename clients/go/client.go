// Package flin has producers, workers and topic consumers for Flin. For everything else, use go-redis itself.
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
	// For how long a command is repeated, and the pause between two attempts.
	patience   = 30 * time.Second
	retryPause = 200 * time.Millisecond
	// How long one command waits for work. Whoever is stopped waits for its reply, and leaves no lease behind.
	wait = time.Second
)

// Client has the queues and topics behind a client of go-redis. Goroutines may share it.
type Client struct {
	// Redis is that client. Its ReadTimeout must be longer than a second. Each worker and each shard that is
	// consumed keeps a connection of its pool, so PoolSize has to be greater than their number.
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
	// Connections are opened when they are needed.
	if options.PoolSize == 0 {
		options.PoolSize = 1024
	}
	return &Client{Redis: redis.NewClient(options)}, nil
}

// Queue returns the queue of this name. Its first message creates it.
func (c *Client) Queue(name string) *Queue {
	return &Queue{client: c, name: name}
}

// Topic returns the topic of this name. Keep it, because it numbers its publications.
func (c *Client) Topic(name string) *Topic {
	return &Topic{client: c, name: name}
}

// send sends a command that is safe to repeat, and gives up after a while.
func (c *Client) send(ctx context.Context, words ...any) *redis.Cmd {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return c.insist(ctx, words...)
}

// insist repeats a command until it has a result or ctx ends. It always waits for the reply of an attempt.
func (c *Client) insist(ctx context.Context, words ...any) *redis.Cmd {
	for level := slog.LevelWarn; ; level = slog.LevelDebug {
		cmd := c.Redis.Do(context.WithoutCancel(ctx), words...)
		if !isTransient(cmd.Err()) || !pause(ctx, retryPause) {
			return cmd
		}
		slog.Log(ctx, level, "flin: repeating a command", "command", words[0], "error", cmd.Err())
	}
}

// isTransient says whether the same command may succeed later.
func isTransient(err error) bool {
	var reply redis.Error
	if !errors.As(err, &reply) {
		return err != nil && !errors.Is(err, redis.ErrClosed)
	}
	code, _, _ := strings.Cut(reply.Error(), " ")
	return slices.Contains([]string{"TRYAGAIN", "CLUSTERDOWN", "LOADING", "UNKNOWNOUTCOME"}, code)
}

// lasting returns err if waiting cannot mend it.
func lasting(err error) error {
	if isTransient(err) || errors.Is(err, redis.Nil) {
		return nil
	}
	return err
}

// pause waits for so long. It returns false if ctx ends first.
func pause(ctx context.Context, duration time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(duration):
		return ctx.Err() == nil
	}
}

// untilSignal returns a context that also ends on SIGTERM or SIGINT.
func untilSignal(ctx context.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(ctx, syscall.SIGTERM, os.Interrupt)
}

// guarded calls handle, and turns a panic into an error.
func guarded[T any](ctx context.Context, handle func(context.Context, T) error, item T) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	return handle(ctx, item)
}

// milliseconds rounds up, so that a short time does not become zero.
func milliseconds(duration time.Duration) int64 {
	return (duration + time.Millisecond - 1).Milliseconds()
}

// toMap takes a map of RESP3, or names and values in turn. Numbers become text.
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
