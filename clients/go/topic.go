package flin

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Topic is a handle to a topic, returned by [Client.Topic].
type Topic struct {
	client *Client
	name   string
}

// Limits specifies how much data each shard retains. Zero means no limit.
type Limits struct {
	MaxLength int64
	Retention time.Duration
	MaxBytes  int64
	// Compact keeps only the last entry for each key.
	Compact bool
}

// Entry is an entry in a topic.
type Entry struct {
	// Stream is the shard that holds the entry. [Topic.PublishMany] ignores Stream and ID.
	Stream string
	ID     string
	Fields map[string]string
	// Key selects the shard. Entries without a key are spread over all shards.
	Key string
	// Deleted marks a tombstone from [Topic.DeleteKey], which has a key but no fields.
	Deleted bool
}

// Create creates the topic if it does not exist.
func (t *Topic) Create(ctx context.Context, shards int, limits Limits) error {
	if shards < 1 || limits.MaxLength < 0 || limits.Retention < 0 || limits.MaxBytes < 0 {
		err := errors.New("shards must be at least 1, and the limits must not be negative")
		return wrap(err, "create", t.name)
	}

	args := []any{
		shards,
		"MAX-LENGTH", limits.MaxLength,
		"RETENTION-MS", milliseconds(limits.Retention),
		"MAX-BYTES", limits.MaxBytes,
		"COMPACT", fromBool(limits.Compact),
	}
	_, err := t.client.do(ctx, newRequest(idempotent, "T.CREATE", t.name, args...))
	return wrap(err, "create", t.name)
}

// Publish adds an entry. The entry is only added once, even if a failover forces a retry. Entries
// with the same key stay in order. Concurrent calls share requests.
//
// Publish fails with [ErrNoTopic] unless the topic has been created.
func (t *Topic) Publish(ctx context.Context, key string, fields map[string]string) error {
	return t.publishOne(ctx, Entry{Key: key, Fields: fields})
}

// DeleteKey publishes a tombstone, which consumers receive with [Entry.Deleted] set. In a compacted
// topic, the tombstone replaces the key's entry.
func (t *Topic) DeleteKey(ctx context.Context, key string) error {
	return t.publishOne(ctx, Entry{Key: key, Deleted: true})
}

// PublishMany adds the entries in order, like [Topic.Publish]. If any entry is invalid, nothing is
// sent. If some entries fail, the error is a [BatchError].
func (t *Topic) PublishMany(ctx context.Context, entries []Entry) error {
	encoded := make([][]any, len(entries))
	for index, entry := range entries {
		args, err := entry.args()
		if err != nil {
			return wrap(fmt.Errorf("entry %d: %w", index, err), "publish to", t.name)
		}
		encoded[index] = args
	}

	failed := map[int]error{}
	for index, err := range t.publish(ctx, encoded...) {
		if err != nil {
			failed[index] = err
		}
	}
	return wrap(batchError(failed), "publish to", t.name)
}

func (t *Topic) publishOne(ctx context.Context, entry Entry) error {
	args, err := entry.args()
	if err != nil {
		return wrap(err, "publish to", t.name)
	}

	errs := t.publish(ctx, args)
	return wrap(errs[0], "publish to", t.name)
}

func (t *Topic) publish(ctx context.Context, entries ...[]any) []error {
	ctx, cancel := t.client.limit(ctx)
	defer cancel()

	shared, ok := t.client.producers.Load(t.name)
	if !ok {
		shared, _ = t.client.producers.LoadOrStore(t.name, newProducer(t))
	}
	return shared.(*producer).batcher.submit(ctx, entries...)
}

// args validates the entry, and returns it as arguments of T.MPUBLISH.
func (e Entry) args() ([]any, error) {
	switch {
	case e.Deleted && (e.Key == "" || len(e.Fields) > 0):
		return nil, errors.New("a tombstone must have a key and no fields")
	case !e.Deleted && len(e.Fields) == 0:
		return nil, errors.New(
			"an entry must have at least one field; use DeleteKey to delete a key")
	}

	args := []any{"ENTRY", e.Key, len(e.Fields)}
	for name, value := range e.Fields {
		args = append(args, name, value)
	}
	return args, checkSize(args)
}

// producer publishes a client's entries to one topic. A shard recognizes a retry by the producer's
// name and sequence number, which requires that only one request is in flight.
type producer struct {
	topic    *Topic
	name     string
	sequence int64
	batcher  batcher[[]any]
}

func newProducer(topic *Topic) *producer {
	p := &producer{topic: topic, name: rand.Text()}
	p.batcher.size = argumentBytes
	p.batcher.flush = p.flush
	return p
}

func (p *producer) flush(ctx context.Context, entries [][]any) []error {
	p.sequence++
	r := newRequest(idempotent, "T.MPUBLISH", p.topic.name, "ONCE", p.name, p.sequence)
	r.args = append(r.args, slices.Concat(entries...)...)
	p.topic.client.send(ctx, r)

	// A rejected request has added nothing, so halving it isolates the entry that is to blame.
	rejected := errorCode(r.err) == "ERR" && !r.uncertain && !isTransient(r.err)
	if rejected && !errors.Is(r.err, ErrNoTopic) && len(entries) > 1 {
		half := len(entries) / 2
		errs := p.flush(ctx, entries[:half])
		return append(errs, p.flush(ctx, entries[half:])...)
	}

	errs := make([]error, len(entries))
	for index := range errs {
		if r.err != nil {
			errs[index] = r.err
		} else if err, ok := at(r.reply, index).(error); ok {
			errs[index] = err
		}
	}
	return errs
}
