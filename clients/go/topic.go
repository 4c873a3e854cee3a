package flin

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

const (
	entriesAtATime = 100
	// The interval between heartbeats, between commits on a busy shard, and between retries of an
	// entry.
	heartbeat = time.Second
)

// Topic is a handle to a topic, returned by [Client.Topic].
type Topic struct {
	client *Client
	name   string

	mutex sync.Mutex
	// A producer sends one entry at a time, so each concurrent publish borrows its own producer.
	idle []producer
}

type producer struct {
	name     string
	sequence int64
}

// Limits specifies how much data each shard retains. Zero means no limit.
type Limits struct {
	MaxLength int64
	Retention time.Duration
}

// Entry is an entry in a topic.
type Entry struct {
	// Stream is the shard that holds the entry.
	Stream string
	ID     string
	Fields map[string]string
}

// Create creates the topic if it does not exist.
func (t *Topic) Create(ctx context.Context, shards int, limits Limits) error {
	retention := milliseconds(limits.Retention)
	return t.client.send(ctx, "T.CREATE", t.name, shards, "MAX-LENGTH", limits.MaxLength, "RETENTION-MS", retention).Err()
}

// Publish adds an entry. The entry is only added once, even if a failover forces a retry. Entries
// with the same key stay in order.
func (t *Topic) Publish(ctx context.Context, key string, fields map[string]string) error {
	own := t.borrow()
	defer t.giveBack(own)

	words := []any{"T.PUBLISH", t.name, key, "ONCE", own.name, own.sequence}
	for name, value := range fields {
		words = append(words, name, value)
	}
	if err := t.client.send(ctx, words...).Err(); err != nil {
		return fmt.Errorf("flin: publish to %s: %w", t.name, err)
	}
	return nil
}

func (t *Topic) borrow() producer {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if len(t.idle) == 0 {
		return producer{rand.Text(), 1}
	}
	last := t.idle[len(t.idle)-1]
	t.idle = t.idle[:len(t.idle)-1]
	return last
}

func (t *Topic) giveBack(own producer) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.idle = append(t.idle, producer{own.name, own.sequence + 1})
}

// Consume joins group and calls handle for each entry in this member's shards. It keeps running
// through failovers. Each shard has its own goroutine, which handles the shard's entries in order.
// After an error or a panic, the same entry is retried one second later.
//
// When ctx is done, or on SIGTERM or SIGINT, Consume releases its shards and returns.
func (t *Topic) Consume(ctx context.Context, group string, handle func(context.Context, Entry) error) error {
	ctx, cancel := untilSignal(ctx)
	defer cancel()
	m := member{Topic: t, group: group, own: rand.Text(), handle: handle, shares: map[lease]*share{}}
	if err := m.run(ctx); err != nil {
		return fmt.Errorf("flin: consume %s: %w", t.name, err)
	}
	return nil
}

// lease identifies one period in which a member owns a shard.
type lease struct{ shard, generation string }

type share struct {
	lease
	stream string
	// The id of the last processed entry.
	position string
	end      context.CancelFunc
	// Closed once the reader has returned and err is set.
	done chan struct{}
	err  error
}

func (s *share) isDone() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

type member struct {
	*Topic
	group, own string
	handle     func(context.Context, Entry) error
	// A finished share is kept while the group still lists it, because a T.JOIN reply may predate
	// the share's release.
	shares map[lease]*share
}

func (m *member) run(ctx context.Context) error {
	err := m.join(ctx)
	for err == nil && pause(ctx, heartbeat) {
		err = m.join(ctx)
	}
	for _, s := range m.shares {
		s.end()
	}

	// Keep the session alive until the last entry has been processed.
	ctx = context.WithoutCancel(ctx)
	for _, s := range m.shares {
		for ; !s.isDone(); time.Sleep(heartbeat / 4) {
			m.client.Redis.Do(ctx, "T.JOIN", m.name, m.group, m.own)
		}
	}
	if err != nil {
		return err
	}
	return m.client.send(ctx, "T.LEAVE", m.name, m.group, m.own).Err()
}

func (m *member) join(ctx context.Context) error {
	reply, err := m.client.insist(ctx, "T.JOIN", m.name, m.group, m.own).Slice()
	if err != nil {
		return lasting(err)
	}
	isWanted := map[lease]bool{}
	for _, row := range reply {
		fields := toMap(row)
		key := lease{fields["shard"], fields["generation"]}
		isWanted[key] = fields["wanted"] == "1"
		if m.shares[key] == nil {
			m.begin(ctx, &share{lease: key, stream: fields["stream"], position: fields["position"]})
		}
	}

	for key, s := range m.shares {
		wanted, isOwned := isWanted[key]
		if wanted || !isOwned {
			s.end()
		}
		switch {
		case !s.isDone():
		case s.err != nil:
			return s.err
		case !isOwned:
			delete(m.shares, key)
		}
	}
	return nil
}

func (m *member) begin(ctx context.Context, s *share) {
	ctx, s.end = context.WithCancel(ctx)
	s.done = make(chan struct{})
	m.shares[s.lease] = s
	go func() {
		defer close(s.done)
		s.err = lasting(m.read(ctx, s))
	}()
}

func (m *member) read(ctx context.Context, s *share) error {
	for ctx.Err() == nil {
		entries, err := m.client.insist(ctx, "XRANGE", s.stream, "("+s.position, "+", "COUNT", entriesAtATime).Slice()
		if len(entries) > 0 {
			m.process(ctx, s, entries)
			var isOwner []bool
			isOwner, err = m.client.insist(ctx, "T.COMMIT", m.name, m.group, s.shard, s.generation, s.position).BoolSlice()
			if err == nil && !isOwner[0] {
				return nil
			}
		} else if err == nil {
			// The reply's format depends on the protocol, so XREAD is only used to wait for
			// entries.
			err = m.client.insist(ctx, "XREAD", "COUNT", 1, "BLOCK", milliseconds(wait), "STREAMS", s.stream, s.position).Err()
		}
		if lasting(err) != nil {
			return err
		}
	}
	return m.client.send(context.WithoutCancel(ctx), "T.RELEASE", m.name, m.group, s.shard, s.generation, s.position).Err()
}

// process handles entries in order until it is time to commit.
func (m *member) process(ctx context.Context, s *share, entries []any) {
	deadline := time.Now().Add(heartbeat)
	for _, row := range entries {
		if ctx.Err() != nil || time.Now().After(deadline) {
			return
		}
		parts := row.([]any)
		entry := Entry{Stream: s.stream, ID: parts[0].(string), Fields: toMap(parts[1])}
		if err := guarded(context.WithoutCancel(ctx), m.handle, entry); err != nil {
			slog.Warn("flin: an entry has failed, and is tried again", "stream", s.stream, "id", entry.ID, "error", err)
			pause(ctx, heartbeat)
			return
		}
		s.position = entry.ID
	}
}
