package flin

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"time"
)

// RetryAfter returns an error with which a job's handler postpones the job. The job runs again
// after the delay, and this delivery does not count as an attempt.
func RetryAfter(delay time.Duration) error {
	return &retryAfterError{max(delay, 0)}
}

// Permanent returns an error with which a job's handler makes the job a dead letter immediately.
// The text of reason is stored with the dead letter.
func Permanent(reason error) error {
	if reason == nil {
		reason = errors.New("the job has failed permanently")
	}
	return &permanentError{reason}
}

type retryAfterError struct {
	delay time.Duration
}

func (e *retryAfterError) Error() string {
	return fmt.Sprintf("the handler asked for a retry after %v", e.delay)
}

type permanentError struct {
	error
}

func (e *permanentError) Unwrap() error {
	return e.error
}

// panicError is the failure of a handler that has panicked.
type panicError struct {
	value any
	// The file and line of the panic.
	location string
	stack    string
}

func (e *panicError) Error() string {
	return fmt.Sprintf("panic: %v (at %s)", e.value, e.location)
}

// startHandler runs a handler in a new goroutine, and delivers its result. A panic or a call to
// runtime.Goexit becomes an error.
func startHandler[T any](ctx context.Context, handle func(context.Context, T) error, item T) <-chan error {
	result := make(chan error, 1)
	go func() {
		err := errors.New("the handler called runtime.Goexit")
		defer func() {
			if value := recover(); value != nil {
				err = &panicError{value: value, location: panicLocation(), stack: string(debug.Stack())}
			}
			result <- err
		}()
		err = handle(ctx, item)
	}()
	return result
}

// panicLocation returns where the current panic started. A deferred function must call it directly.
func panicLocation() string {
	// Skip runtime.Callers, this function and the deferred function.
	callers := make([]uintptr, 32)
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers)])
	for {
		frame, more := frames.Next()
		inRuntime := strings.HasPrefix(frame.Function, "runtime.") || strings.HasPrefix(frame.Function, "internal/runtime/")
		if !inRuntime || !more {
			return fmt.Sprintf("%s:%d", frame.File, frame.Line)
		}
	}
}

// failureAttrs returns the log attributes for a handler's error.
func failureAttrs(err error) []any {
	if failure, ok := errors.AsType[*panicError](err); ok {
		return []any{"error", err, "stack", failure.stack}
	}
	return []any{"error", err}
}
