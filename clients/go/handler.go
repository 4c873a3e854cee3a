package flin

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
	"time"
)

// RetryAfter returns an error with which a handler postpones its job or entry. The handler receives
// it again after the delay, and this delivery does not count as an attempt. A delay below 100 ms
// counts as 100 ms. A job that would expire during the delay becomes a dead letter.
func RetryAfter(delay time.Duration) error {
	delay = max(delay, retryAfterMin)
	reason := fmt.Errorf("the handler asked for a retry after %v", delay)
	return &verdict{error: reason, retryAfter: delay}
}

// Permanent returns an error with which a job's handler makes the job a dead letter immediately.
// The text of reason is stored with the dead letter. A topic has no dead letters, so a consumer
// logs the error and skips the entry.
func Permanent(reason error) error {
	if reason == nil {
		reason = errors.New("the job has failed permanently")
	}
	return &verdict{error: reason, permanent: true}
}

// verdict is an error that overrides the usual retry.
type verdict struct {
	error
	retryAfter time.Duration
	permanent  bool
}

func (v *verdict) Unwrap() error {
	return v.error
}

// failure describes why a handler has failed. The methods of a handler's error can panic too, so
// they are only called while the failure is built, in the handler's goroutine.
type failure struct {
	err    error
	reason string
	// The stack of a panic, or "".
	stack string
	// The delay of a [RetryAfter], or zero.
	retryAfter time.Duration
	permanent  bool
}

// newFailure returns nil if err is nil.
func newFailure(err error) *failure {
	if err == nil {
		return nil
	}
	if value := reflect.ValueOf(err); value.Kind() == reflect.Pointer && value.IsNil() {
		err = fmt.Errorf("the handler returned a nil %T, which is not a nil error", err)
	}

	f := &failure{err: err, reason: fmt.Sprintf("%.*s", reasonCharsMax, err.Error())}
	if found, ok := errors.AsType[*verdict](err); ok {
		f.retryAfter = found.retryAfter
		f.permanent = found.permanent
	}
	return f
}

// attrs returns the failure's log attributes.
func (f *failure) attrs() []any {
	if f.stack != "" {
		return []any{"error", f.err, "stack", f.stack}
	}
	return []any{"error", f.err}
}

// startHandler runs a handler in a new goroutine, and delivers nil if it succeeds. A panic or a
// call to runtime.Goexit is a failure.
func startHandler[T any](
	ctx context.Context,
	handle func(context.Context, T) error,
	item T,
) <-chan *failure {
	result := make(chan *failure, 1)
	go func() {
		// This value only remains if the handler neither returns nor panics.
		failed := goexitFailure
		defer func() {
			if value := recover(); value != nil {
				failed = newFailure(fmt.Errorf("panic: %v (at %s)", value, panicLocation()))
				failed.stack = string(debug.Stack())
			}
			result <- failed
		}()
		failed = newFailure(handle(ctx, item))
	}()
	return result
}

var goexitFailure = newFailure(errors.New("the handler called runtime.Goexit"))

// panicLocation returns where the current panic started. A deferred function must call it directly.
func panicLocation() string {
	// Skip runtime.Callers, this function and the deferred function.
	callers := make([]uintptr, 32)
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers)])
	for {
		frame, more := frames.Next()
		inRuntime := strings.HasPrefix(frame.Function, "runtime.") ||
			strings.HasPrefix(frame.Function, "internal/runtime/")
		if !inRuntime || !more {
			return fmt.Sprintf("%s:%d", frame.File, frame.Line)
		}
	}
}
