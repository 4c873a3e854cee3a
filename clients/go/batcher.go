package flin

import (
	"context"
	"fmt"
	"sync"
)

// batcher coalesces concurrent writes. One batch is in flight at a time, and the items that arrive
// in the meantime form the next batch, in order. A lone item is sent immediately.
type batcher[T any] struct {
	size func(T) int
	// flush sends a batch, and returns one error for each item. Its context is canceled once no
	// caller is waiting for any of the items.
	flush func(context.Context, []T) []error

	mutex   sync.Mutex
	waiting []*batchItem[T]
	running bool
}

type batchItem[T any] struct {
	value T
	ctx   context.Context
	// The batch that contains the item, or nil while the item is waiting.
	batch *batch
	// This channel is closed once err is set.
	done chan struct{}
	err  error
}

type batch struct {
	// The number of items whose callers are still waiting.
	wanted int
	cancel context.CancelCauseFunc
}

// submit returns one error for each value, once all are sent or ctx is done.
func (b *batcher[T]) submit(ctx context.Context, values ...T) []error {
	items := make([]*batchItem[T], len(values))
	for index, value := range values {
		items[index] = &batchItem[T]{value: value, ctx: ctx, done: make(chan struct{})}
	}

	b.mutex.Lock()
	b.waiting = append(b.waiting, items...)
	if !b.running {
		b.running = true
		go b.run()
	}
	b.mutex.Unlock()

	errs := make([]error, len(items))
	for index, item := range items {
		select {
		case <-item.done:
			errs[index] = item.err
		case <-ctx.Done():
			b.abandon(items[index:], errs[index:], ctx.Err())
			return errs
		}
	}
	return errs
}

// abandon stops waiting for the items, and stores in errs what is known about each.
func (b *batcher[T]) abandon(items []*batchItem[T], errs []error, cause error) {
	b.mutex.Lock()

	// A batch is canceled when its last caller stops waiting.
	for _, item := range items {
		if item.batch == nil {
			continue
		}
		item.batch.wanted--
		if item.batch.wanted == 0 {
			item.batch.cancel(cause)
		}
	}

	// An item that is not in a batch was never sent. A batch that continues may still succeed.
	var ending []int
	for index, item := range items {
		switch {
		case item.batch == nil:
			errs[index] = cause
		case item.batch.wanted == 0 || isClosed(item.done):
			ending = append(ending, index)
		default:
			errs[index] = fmt.Errorf("%w: %w", ErrUnknownOutcome, cause)
		}
	}
	b.mutex.Unlock()

	// A canceled flush returns immediately. Its errors say why the batch was stuck, and whether
	// the batch was sent.
	for _, index := range ending {
		<-items[index].done
		errs[index] = items[index].err
	}
}

// run sends batches until no item is waiting.
func (b *batcher[T]) run() {
	for {
		ctx, items := b.next()
		if len(items) == 0 {
			return
		}

		values := make([]T, len(items))
		for index, item := range items {
			values[index] = item.value
		}

		for index, err := range b.flush(ctx, values) {
			items[index].err = err
			close(items[index].done)
		}
		items[0].batch.cancel(nil)
	}
}

// next removes the next batch from the waiting items. If there is none, it ends the run.
func (b *batcher[T]) next() (context.Context, []*batchItem[T]) {
	b.mutex.Lock()
	defer b.mutex.Unlock()

	// Skip the items whose callers have stopped waiting.
	var items []*batchItem[T]
	for len(items) == 0 && len(b.waiting) > 0 {
		length := chunkLength(b.waiting, func(item *batchItem[T]) int {
			return b.size(item.value)
		})
		for _, item := range b.waiting[:length] {
			if item.ctx.Err() == nil {
				items = append(items, item)
			}
		}
		clear(b.waiting[:length])
		b.waiting = b.waiting[length:]
	}
	if len(items) == 0 {
		b.running = false
		return nil, nil
	}

	// The batch keeps the values of its first caller's context, such as a tracing span.
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(items[0].ctx))
	shared := &batch{wanted: len(items), cancel: cancel}
	for _, item := range items {
		item.batch = shared
	}
	return ctx, items
}
