package flin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// How late a reply must be before the client checks whether the node is still alive.
	slowReply = 500 * time.Millisecond
	// Workers and consumers limit their own requests, so their pool only has to be large enough.
	backgroundPoolSize = 4096
)

var errNodeDown = errors.New("the node has stopped responding")

// node holds the connections to one address.
type node struct {
	cluster  *cluster
	settings *redis.Options
	isSeed   bool
	// This semaphore limits the application's concurrent requests. Requests wait here and not in
	// the pool of go-redis, so that the wait does not count towards the reply timeout.
	turns chan struct{}

	// These fields are guarded by the cluster's mutex.
	health   health
	probing  bool
	probedAt time.Time

	mutex   sync.Mutex
	current *pools
	closed  bool
}

// pools is one generation of a node's connections. After a timeout, the idle connections are
// probably dead too, so the node replaces them all instead of discovering that one at a time.
type pools struct {
	// The application's requests and the background requests of workers and consumers use separate
	// clients. Each client is nil until its first use.
	application *redis.Client
	background  *redis.Client
	// The number of attempts that are using these connections.
	users int
	// Canceling this context abandons those attempts.
	ctx   context.Context
	abort context.CancelCauseFunc
}

func newNode(cluster *cluster, settings *redis.Options, isSeed bool) *node {
	return &node{
		cluster:  cluster,
		settings: settings,
		isSeed:   isSeed,
		turns:    make(chan struct{}, settings.PoolSize),
	}
}

// exchange makes one attempt to run the requests. They share a connection, so the caller must not
// mix background requests with the application's requests.
func (n *node) exchange(ctx context.Context, requests []*request) {
	background := requests[0].background
	pools, client, err := n.acquire(ctx, background)
	if err != nil {
		recordFailure(requests, err, false)
		return
	}

	// The attempt outlives ctx, so that its connection can be reused once the reply has arrived.
	attempt, cancel := context.WithTimeout(context.WithoutCancel(ctx), attemptTimeout(requests))
	gate := &gate{}
	commands := make([]command, len(requests))
	for index, r := range requests {
		args := r.nextArgs()
		args[1] = gatedArgument{gate, toString(args[1])}
		commands[index] = newCommand(attempt, r, args)
	}

	// A slow reply triggers a probe, which abandons this attempt if the node is down.
	done := make(chan struct{})
	slow := time.AfterFunc(requests[0].block+slowReply, func() { n.cluster.refresh(n) })
	go func() {
		process(attempt, client, commands)
		slow.Stop()
		cancel()
		n.inspect(pools, commands)
		close(done)
		n.release(pools, background)
	}()

	select {
	case <-done:
	case <-ctx.Done():
	case <-pools.ctx.Done():
	}

	sent := gate.shut()
	switch {
	case isClosed(done):
		for index, r := range requests {
			reply, err := commands[index].result()
			r.record(reply, err, sent)
		}
	case ctx.Err() != nil:
		recordFailure(requests, ctx.Err(), sent)
	default:
		recordFailure(requests, context.Cause(pools.ctx), sent)
	}
}

func recordFailure(requests []*request, err error, sent bool) {
	for _, r := range requests {
		r.record(nil, err, sent)
	}
}

// inspect reacts to the failures in a pipeline, even if its caller is no longer waiting.
func (n *node) inspect(pools *pools, commands []command) {
	timedOut := false
	ended := false
	failed := false
	for _, cmd := range commands {
		err := cmd.Err()
		if failure, ok := errors.AsType[net.Error](err); ok && failure.Timeout() {
			timedOut = true
			cmd.SetErr(fmt.Errorf("%w: %s", errNoReply, n.settings.Addr))
		}
		if endsConnection(err) {
			ended = true
		}
		if isTransient(err) && !errors.Is(err, errAbandoned) {
			failed = true
		}
	}

	// go-redis cannot always tell that a node has closed a connection in its pool.
	if timedOut || ended {
		n.retire(pools)
	}
	if failed {
		n.cluster.refresh(n)
	}
}

// acquire waits for the request's turn, and returns the client to use until release.
func (n *node) acquire(ctx context.Context, background bool) (*pools, *redis.Client, error) {
	if !background {
		select {
		case n.turns <- struct{}{}:
		default:
			if err := n.waitForTurn(ctx); err != nil {
				return nil, nil, err
			}
		}
	}

	n.mutex.Lock()
	defer n.mutex.Unlock()
	if n.closed || n.cluster.ctx.Err() != nil {
		if !background {
			<-n.turns
		}
		return nil, nil, n.closedError()
	}

	pools := n.currentPools()
	client := &pools.application
	if background {
		client = &pools.background
	}
	if *client == nil {
		*client = n.newClient(background)
	}

	pools.users++
	return pools, *client, nil
}

// waitForTurn waits until the node has room for another request. It fails if the node goes down
// while another node could serve the request.
func (n *node) waitForTurn(ctx context.Context) error {
	for {
		select {
		case n.turns <- struct{}{}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-n.cluster.ctx.Done():
			return ErrClosed
		case <-time.After(slowReply):
			if n.cluster.isReplaceable(n) {
				return errNodeDown
			}
		}
	}
}

// closedError distinguishes a closed client from a node that has left the cluster.
func (n *node) closedError() error {
	if n.cluster.ctx.Err() != nil {
		return ErrClosed
	}
	return errNodeDown
}

func (n *node) currentPools() *pools {
	if n.current == nil {
		ctx, abort := context.WithCancelCause(n.cluster.ctx)
		n.current = &pools{ctx: ctx, abort: abort}
	}
	return n.current
}

func (n *node) newClient(background bool) *redis.Client {
	settings := n.clientSettings()
	if background {
		settings.PoolSize = backgroundPoolSize
		settings.MinIdleConns = 0
		settings.MaxActiveConns = 0
	}

	settings.Dialer = n.dialQuietly
	if settings.MinIdleConns > 0 {
		// A pool that dials ahead has to see failures, or it would fill up with dead connections.
		settings.Dialer = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return n.cluster.options.dial(ctx, n.settings)
		}
	}

	client := redis.NewClient(settings)
	client.AddHook(handshakeHook{})
	if onNew := n.cluster.options.OnNewRedis; onNew != nil {
		onNew(client)
	}
	return client
}

// clientSettings returns settings that leave all retries and timeouts to this package.
func (n *node) clientSettings() *redis.Options {
	settings := *n.settings
	settings.MaxRetries = -1
	settings.DialerRetries = 1
	settings.ReadTimeout = -1
	settings.WriteTimeout = -1
	settings.ContextTimeoutEnabled = true
	settings.PipelinePoolSize = -1
	settings.DisableIdentity = true
	return &settings
}

func (n *node) release(pools *pools, background bool) {
	if !background {
		<-n.turns
	}

	n.mutex.Lock()
	defer n.mutex.Unlock()
	pools.users--
	n.closeIfUnused(pools)
}

// retire makes later requests open new connections. Attempts that are in progress continue.
func (n *node) retire(pools *pools) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if n.current == pools {
		n.current = nil
	}
}

// disconnect retires the current connections. If abort is true, their attempts fail immediately.
func (n *node) disconnect(abort bool) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	pools := n.current
	if pools == nil {
		return
	}

	n.current = nil
	if abort {
		pools.abort(fmt.Errorf("%w: %s", errNodeDown, n.settings.Addr))
	}
	n.closeIfUnused(pools)
}

// close rejects further requests, and closes the connections when their attempts have ended.
func (n *node) close() {
	n.mutex.Lock()
	n.closed = true
	n.mutex.Unlock()
	n.disconnect(false)
}

// closeIfUnused closes retired connections once their last attempt has ended. If the whole client
// has been closed, it does not wait for the attempts.
func (n *node) closeIfUnused(pools *pools) {
	if pools == n.current {
		return
	}
	if pools.users > 0 && n.cluster.ctx.Err() == nil {
		return
	}

	for _, client := range []*redis.Client{pools.application, pools.background} {
		if client != nil {
			_ = client.Close() // No caller could act on the error.
		}
	}
	pools.abort(errNodeDown)
}
