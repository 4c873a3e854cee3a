// Package flin is the Go SDK for Flin. It provides keys, producers, workers and topic consumers on
// top of go-redis.
//
// A [Client] sends each request to the leader of its key, and switches to another node when one
// fails. It retries a request only if a second execution is harmless. Any other write whose reply
// is lost fails with [ErrUnknownOutcome].
//
// Every call ends when its context is done, or after [Options.Timeout].
package flin

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// Client provides keys, queues and topics. It is safe for concurrent use.
//
// Create a client with [New] or [NewWithOptions]. A literal such as &flin.Client{Redis: rdb} also
// works, and leaves routing and pooling to rdb.
type Client struct {
	// Redis runs the commands that this package has no method for. In a client from [New], it
	// connects to the seeds and follows the retry rules of go-redis, which may execute a write
	// twice.
	//
	// If you supply this client yourself, its ReadTimeout must be longer than one second. Each
	// worker and each shard being consumed then holds a pooled connection, so PoolSize must exceed
	// their total number.
	Redis redis.UniversalClient

	// These fields are zero in a client that was written as a literal.
	cluster *cluster
	timeout time.Duration
	logger  *slog.Logger

	// This map holds the *producer of each topic, by the topic's name.
	producers sync.Map
}

// New returns a client for the cluster that the seeds belong to. See [Options.Seeds] for their
// format. The client connects on first use.
func New(seeds ...string) (*Client, error) {
	return NewWithOptions(Options{Seeds: seeds})
}

// NewWithOptions is like [New], but also configures the pool, TLS and credentials.
func NewWithOptions(options Options) (*Client, error) {
	seeds, err := options.parse()
	if err != nil {
		return nil, fmt.Errorf("flin: %w", err)
	}

	cluster := newCluster(options, seeds)
	return &Client{
		Redis:   cluster.redis,
		cluster: cluster,
		timeout: options.Timeout,
		logger:  options.Logger,
	}, nil
}

// Connect is [New] for a single string, such as host:6380 or rediss://:password@host:6380.
func Connect(url string) (*Client, error) {
	return New(url)
}

// Close closes the client and [Client.Redis]. Stop workers and consumers first, because any call
// that is in progress fails with [ErrClosed], as does every later call.
func (c *Client) Close() error {
	if c.cluster != nil {
		c.cluster.close()
	}
	if err := c.Redis.Close(); err != nil && err != ErrClosed {
		return fmt.Errorf("flin: close: %w", err)
	}
	return nil
}

// Queue returns the queue with the given name. Pushing the first message creates the queue.
func (c *Client) Queue(name string) *Queue {
	return &Queue{client: c, name: name}
}

// Topic returns the topic with the given name.
func (c *Client) Topic(name string) *Topic {
	return &Topic{client: c, name: name}
}

// limit returns a context that ends when a call has run out of time.
func (c *Client) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, cmp.Or(c.timeout, defaultTimeout))
}

func (c *Client) log() *slog.Logger {
	return cmp.Or(c.logger, slog.Default())
}
