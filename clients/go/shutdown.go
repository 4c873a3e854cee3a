package flin

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
)

type stoppingKey struct{}

// Stopping returns a channel that is closed when the worker or consumer that runs this handler
// starts to shut down. The handler's context remains valid, so the handler can finish its work or
// return early. For any other context, the channel is nil.
func Stopping(ctx context.Context) <-chan struct{} {
	stopping, _ := ctx.Value(stoppingKey{}).(<-chan struct{})
	return stopping
}

// handlerContext returns a context that has the values of stop, and announces its end through
// [Stopping] without being canceled.
func handlerContext(stop context.Context) context.Context {
	return context.WithValue(context.WithoutCancel(stop), stoppingKey{}, stop.Done())
}

// withGrace returns a context that ends stopGrace after stop does, or stopGrace from now if stop is
// already done.
func withGrace(stop context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(stop))
	detach := context.AfterFunc(stop, func() {
		pause(ctx, stopGrace)
		cancel()
	})
	return ctx, func() {
		detach()
		cancel()
	}
}

// watchSignals calls stop on the first SIGTERM or SIGINT, and ends the process on the second. The
// returned function restores the previous handling of these signals.
func watchSignals(log *slog.Logger, stop func()) (restore func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, os.Interrupt)

	go func() {
		if first, ok := <-signals; ok {
			log.Info("flin: stopping after the work in progress; a second signal exits immediately",
				"signal", first)
			stop()
		}
		if second, ok := <-signals; ok {
			log.Warn("flin: exiting after a second signal", "signal", second)
			// Shells report a death by signal as 128 plus the signal's number.
			number, _ := second.(syscall.Signal)
			os.Exit(128 + int(number))
		}
	}()

	return func() {
		signal.Stop(signals)
		close(signals)
	}
}
