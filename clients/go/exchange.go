package flin

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// An exchange is one attempt to send a pipeline and read its replies. go-redis does not interrupt
// a read when the context is canceled, so the attempt runs in a goroutine that the caller can
// abandon.

var (
	errNoReply   = errors.New("the node did not reply in time")
	errAbandoned = errors.New("the attempt was abandoned")
)

// command is a command that go-redis must not retry, because only this package knows whether a
// retry is safe.
type command struct {
	*redis.Cmd
}

func (command) NoRetry() bool {
	return true
}

func newCommand(ctx context.Context, r *request, args []any) command {
	cmd := redis.NewCmd(ctx, args...)
	if args[1] == r.key {
		cmd.SetFirstKeyPos(1)
	}
	return command{cmd}
}

// process runs the commands, and leaves the result of each in the command.
func process(ctx context.Context, client redis.UniversalClient, commands []command) {
	if len(commands) == 1 {
		commands[0].SetErr(client.Process(ctx, commands[0]))
		return
	}

	pipeline := client.Pipeline()
	for _, cmd := range commands {
		_ = pipeline.Process(ctx, cmd) // This only queues the command.
	}

	// A command that has no result of its own gets the pipeline's error.
	_, err := pipeline.Exec(ctx)
	for _, cmd := range commands {
		if cmd.Val() == nil && cmd.Err() == nil {
			cmd.SetErr(err)
		}
	}

	// Other kinds of clients spread a pipeline across several connections.
	if _, ok := client.(*redis.Client); ok {
		explainClose(commands)
	}
}

// explainClose corrects the results of a pipeline if the node closed the connection after an error
// reply. The earlier commands keep their replies, and the later ones fail with the same error.
func explainClose(commands []command) {
	for last := range len(commands) - 1 {
		cause := commands[last].Err()
		if !endsConnection(cause) || !errors.Is(commands[last+1].Err(), io.EOF) {
			continue
		}

		for _, cmd := range commands[:last] {
			if errors.Is(cmd.Err(), io.EOF) {
				cmd.SetErr(nil)
			}
		}
		for _, cmd := range commands[last+1:] {
			cmd.SetErr(cause)
		}
		return
	}
}

// result returns the command's reply, and treats a null as an ordinary value.
func (c command) result() (any, error) {
	if errors.Is(c.Err(), redis.Nil) {
		return nil, nil
	}
	if rejected, ok := errors.AsType[handshakeError](c.Err()); ok {
		return nil, rejected.reply
	}
	return c.Result()
}

// exchangeWithClient makes one attempt through a go-redis client that the application supplied.
func exchangeWithClient(ctx context.Context, client redis.UniversalClient, requests []*request) {
	attempt, cancel := context.WithTimeoutCause(ctx, attemptTimeout(requests), errNoReply)
	defer cancel()

	commands := make([]command, len(requests))
	for index, r := range requests {
		commands[index] = newCommand(attempt, r, r.nextArgs())
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		process(attempt, client, commands)
	}()

	select {
	case <-done:
	case <-attempt.Done():
	}

	finished := isClosed(done)
	failed := false
	for index, r := range requests {
		switch {
		case finished:
			reply, err := commands[index].result()
			r.record(reply, err, !isConnectError(err))
		case ctx.Err() != nil:
			r.record(nil, ctx.Err(), true)
		default:
			r.record(nil, errNoReply, true)
		}
		if isTransient(r.err) {
			failed = true
		}
	}

	// A cluster client would otherwise keep using a frozen leader until its periodic reload.
	if cluster, ok := client.(*redis.ClusterClient); ok && failed && ctx.Err() == nil {
		cluster.ReloadState(ctx)
	}
}

// isConnectError reports whether a command failed before it had a connection.
func isConnectError(err error) bool {
	failure, ok := errors.AsType[*net.OpError](err)
	return (ok && failure.Op == "dial") || errors.Is(err, redis.ErrPoolTimeout)
}

// gate records whether go-redis has started to write a pipeline, which its errors do not reveal. A
// write that failed while connecting or authenticating was not sent, so it is safe to retry.
type gate struct {
	state atomic.Int32
}

const (
	gateOpen int32 = iota
	gatePassed
	gateShut
)

// shut prevents the pipeline from being written, and reports whether that was too late.
func (g *gate) shut() (sent bool) {
	g.state.CompareAndSwap(gateOpen, gateShut)
	return g.state.Load() == gatePassed
}

// gatedArgument is an argument that passes through a gate when go-redis writes it.
type gatedArgument struct {
	gate  *gate
	value string
}

func (a gatedArgument) MarshalBinary() ([]byte, error) {
	a.gate.state.CompareAndSwap(gateOpen, gatePassed)
	if a.gate.state.Load() == gateShut {
		return nil, errAbandoned
	}
	return []byte(a.value), nil
}

// String lets hooks print the argument.
func (a gatedArgument) String() string {
	return a.value
}

// handshakeHook keeps the reason why a node has rejected a connection, for example because it
// requires TLS. go-redis would conclude from that reply that the server lacks HELLO, and would send
// the command on the closed connection.
type handshakeHook struct{}

func (handshakeHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		helloFailed := cmd.Name() == "hello" && errorCode(err) == "ERR"
		if helloFailed && !strings.Contains(err.Error(), "unknown command") {
			return handshakeError{err}
		}
		return err
	}
}

func (handshakeHook) DialHook(next redis.DialHook) redis.DialHook {
	return next
}

func (handshakeHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// handshakeError has no Unwrap method, so that go-redis does not recognize the reply in it.
type handshakeError struct {
	reply error
}

func (e handshakeError) Error() string {
	return e.reply.Error()
}
