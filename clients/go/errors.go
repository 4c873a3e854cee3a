package flin

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

var (
	// ErrNotFound means that a key or a message does not exist.
	ErrNotFound = errors.New("flin: not found")
	// ErrUnknownOutcome means that a write was sent, but may or may not have been applied. A write
	// that fails with any other error has changed nothing.
	ErrUnknownOutcome = errors.New("the write may or may not have been applied")
	// ErrQueueFull means that a message was not added because its queue has reached MaxLength.
	ErrQueueFull = errors.New("the queue is full")
	// ErrNoTopic means that a topic has not been created, or has been deleted.
	ErrNoTopic = errors.New("the topic does not exist; call Create first")
	// ErrClosed means that the client has been closed.
	ErrClosed = redis.ErrClosed
)

// BatchError reports which items of a batch have failed. All other items have succeeded. Keys are
// identified by name, in a BatchError[string]. Messages and entries are identified by their index,
// in a BatchError[int].
type BatchError[K cmp.Ordered] struct {
	Failed map[K]error
}

func (e *BatchError[K]) Error() string {
	if len(e.Failed) == 0 {
		return "no item has failed"
	}
	first := slices.Min(slices.Collect(maps.Keys(e.Failed)))
	return fmt.Sprintf("%d of the items failed, starting with %#v: %v",
		len(e.Failed), first, e.Failed[first])
}

// Unwrap lets [errors.Is] find the error of any item.
func (e *BatchError[K]) Unwrap() []error {
	return slices.Collect(maps.Values(e.Failed))
}

// batchError returns nil if no item has failed.
func batchError[K cmp.Ordered](failed map[K]error) error {
	if len(failed) == 0 {
		return nil
	}
	return &BatchError[K]{Failed: failed}
}

// wrap names the action that failed, and returns nil if err is nil.
func wrap(err error, action, name string) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("flin: %s %s: %w", action, name, err)
}

// errorCode returns the first word of an error reply, or "" if err is not a reply.
func errorCode(err error) string {
	reply, ok := errors.AsType[redis.Error](err)
	if !ok {
		return ""
	}
	code, _, _ := strings.Cut(reply.Error(), " ")
	return code
}

// isTransient reports whether retrying the request may succeed.
func isTransient(err error) bool {
	switch errorCode(err) {
	case "":
		return err != nil && !errors.Is(err, ErrClosed) && !errors.Is(err, errTooLarge)
	case "TRYAGAIN", "CLUSTERDOWN", "LOADING", "MOVED", "UNKNOWNOUTCOME":
		return true
	default:
		return redis.IsMaxClientsError(err)
	}
}

// endsConnection reports whether err is a reply after which a node closes the connection.
func endsConnection(err error) bool {
	code := errorCode(err)
	return code == "TRYAGAIN" || code == "UNKNOWNOUTCOME"
}

// classify attaches the matching exported error to an error reply.
func classify(err error) error {
	switch code := errorCode(err); {
	case code == "QUEUEFULL":
		return fmt.Errorf("%w (%w)", ErrQueueFull, err)
	case code == "ERR" && strings.Contains(err.Error(), "no such topic"):
		return fmt.Errorf("%w (%w)", ErrNoTopic, err)
	default:
		return err
	}
}
