package flin

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	entriesPerFetch = 100
	// How long a fetch waits for new entries.
	fetchWait = time.Second
	// The longest interval between commits on a busy shard.
	commitInterval  = time.Second
	entryRetryDelay = time.Second
	// How often a reader checks whether an expired session has been renewed.
	sessionPollInterval = 50 * time.Millisecond
)

// shardReader processes one shard during one period in which its member owns the shard.
type shardReader struct {
	member     *member
	shard      int64
	generation int64
	stream     string
	// The ID of the last processed entry.
	position string

	// end makes the reader finish its entry and release the shard.
	end context.CancelFunc
	// Whether the shard has been lost, or its release has started.
	givenUp atomic.Bool
	done    chan struct{}
}

// startReader starts to read the shard that a row of T.JOIN describes. previous is the reader of
// the shard's previous generation, or nil.
func (m *member) startReader(fields map[string]any, previous *shardReader) *shardReader {
	ctx, end := context.WithCancel(m.stop)
	s := &shardReader{
		member:     m,
		shard:      toInt(fields["shard"]),
		generation: toInt(fields["generation"]),
		stream:     toString(fields["stream"]),
		position:   toString(fields["position"]),
		end:        end,
		done:       make(chan struct{}),
	}
	if previous != nil {
		previous.revoke()
	}

	go func() {
		defer close(s.done)
		defer end()

		// Two handlers in this process must never work on the same shard.
		if previous != nil {
			<-previous.done
		}
		if err := s.read(ctx); !isTransient(err) {
			m.check(err)
		}
		s.release()
	}()
	return s
}

// revoke stops a reader whose shard no longer belongs to the member.
func (s *shardReader) revoke() {
	if !s.givenUp.Swap(true) {
		s.member.log.Warn(
			"flin: a shard was lost, and its next owner repeats the uncommitted entries",
			"stream", s.stream)
	}
	s.end()
}

// read fetches, handles and commits entries until ctx is done.
func (s *shardReader) read(ctx context.Context) error {
	for ctx.Err() == nil {
		r := newRequest(readOnly, "T.FETCH", s.stream, s.position)
		r.args = append(r.args, "COUNT", entriesPerFetch, "BLOCK", milliseconds(fetchWait))
		r.block = fetchWait
		reply, err := s.member.topic.client.doInBackground(ctx, r)
		if err != nil {
			return err
		}

		rows := toSlice(reply)
		for len(rows) > 0 && ctx.Err() == nil {
			processed, wait := s.process(ctx, rows)
			rows = rows[processed:]
			if processed > 0 && ctx.Err() == nil {
				if err := s.commit(ctx); err != nil {
					return err
				}
			}
			if wait > 0 {
				pause(ctx, wait)
			}
		}
	}
	return nil
}

// process handles entries in order until it is time to commit. It returns how many are done, and
// how long to wait before the next one.
func (s *shardReader) process(ctx context.Context, rows []any) (int, time.Duration) {
	commitAt := time.Now().Add(commitInterval)
	for index, row := range rows {
		// A heartbeat ends the readers of lost shards before it renews the session. Checking in the
		// opposite order ensures that such a reader never relies on the new session.
		if !s.member.hasSession() {
			return index, sessionPollInterval
		}
		if ctx.Err() != nil || time.Now().After(commitAt) {
			return index, 0
		}

		id := toString(at(row, 0))
		entry := Entry{
			Stream: s.stream,
			ID:     id,
			Key:    toString(at(row, 1)),
			Fields: toStringMap(at(row, 2)),
		}
		entry.Deleted = entry.Key != "" && len(entry.Fields) == 0

		if retryAfter := s.handle(entry); retryAfter > 0 {
			return index, retryAfter
		}
		s.position = id
	}
	return len(rows), 0
}

// handle runs the handler, and returns the delay before a retry, or zero if the entry is done.
func (s *shardReader) handle(entry Entry) time.Duration {
	failed := <-startHandler(handlerContext(s.member.stop), s.member.handle, entry)
	if failed == nil {
		return 0
	}
	if failed.retryAfter > 0 {
		return failed.retryAfter
	}

	log := s.member.log.With("stream", s.stream, "id", entry.ID)
	if failed.permanent {
		log.Error("flin: an entry has failed, and is skipped", failed.attrs()...)
		return 0
	}
	log.Warn("flin: an entry has failed, and will be retried", failed.attrs()...)
	return entryRetryDelay
}

func (s *shardReader) commit(ctx context.Context) error {
	reply, err := s.member.send(ctx, "T.COMMIT", s.shard, s.generation, s.position)
	if err == nil && toInt(at(reply, 0)) == 0 {
		s.revoke()
	}
	return err
}

// release commits the position, and passes the shard to another member.
func (s *shardReader) release() {
	m := s.member
	if s.givenUp.Swap(true) {
		return
	}

	ctx, cancel := withGrace(m.stop)
	defer cancel()

	// Before T.DRAIN, the group could assign the shard to this member again.
	if m.stop.Err() != nil {
		<-m.draining
	}

	_, err := m.send(ctx, "T.RELEASE", s.shard, s.generation, s.position)
	if isTransient(err) {
		m.log.Warn("flin: a shard could not be released, "+
			"and its next owner repeats the uncommitted entries", "stream", s.stream, "error", err)
	}
	m.check(err)
}
