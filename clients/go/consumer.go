package flin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"sync/atomic"
	"time"
)

const (
	defaultSession = 10 * time.Second
	// The longest interval between heartbeats.
	heartbeatIntervalMax = time.Second
	// How long a consumer that has lost its cluster waits for each of its last requests.
	lastRequestTimeout = 400 * time.Millisecond
)

// The values of [ConsumeOptions.Start] other than an entry's ID.
const (
	Earliest = "earliest"
	Latest   = "latest"
)

// ConsumeOptions configures [Topic.ConsumeWithOptions].
type ConsumeOptions struct {
	// Session is how long the shards of a crashed consumer wait before they pass to other members.
	// It ranges from 1 second to 1 hour. The default is 10 seconds.
	Session time.Duration
	// Start is where a new group starts: [Earliest], which is the default, [Latest], or after the
	// entry with this ID. An existing group continues from its last commit. If the consumer had to
	// wait for its topic, Latest includes all of the topic's entries.
	Start string
	// IgnoreSignals leaves SIGTERM and SIGINT to the application, so that only the context stops
	// the consumer. Set it if the consumer is part of a larger service.
	IgnoreSignals bool
}

// Consume joins group and calls handle for each entry in this member's shards. It keeps running
// through failovers, and waits for the topic to be created. Each shard has its own goroutine, which
// handles the shard's entries in order. After an error or a panic, the same entry is retried one
// second later, or after the delay of a [RetryAfter]. After [Permanent], the error is logged and
// the entry is skipped.
//
// When ctx is done, or on SIGTERM or SIGINT, Consume finishes the entries in progress, releases its
// shards and returns nil. A second signal ends the process. A handler learns of the shutdown
// through [Stopping], and its context is not canceled.
func (t *Topic) Consume(
	ctx context.Context,
	group string,
	handle func(context.Context, Entry) error,
) error {
	return t.ConsumeWithOptions(ctx, group, ConsumeOptions{}, handle)
}

// ConsumeWithOptions is like [Topic.Consume], with options.
func (t *Topic) ConsumeWithOptions(
	ctx context.Context,
	group string,
	options ConsumeOptions,
	handle func(context.Context, Entry) error,
) error {
	start, err := options.parse()
	if err != nil {
		return wrap(err, "consume", t.name)
	}
	if handle == nil {
		return errors.New("flin: the handler must not be nil")
	}

	log := t.client.log().With("topic", t.name, "group", group)
	stop, requestStop := context.WithCancel(ctx)
	defer requestStop()
	if !options.IgnoreSignals {
		restoreSignals := watchSignals(log, requestStop)
		defer restoreSignals()
	}

	m := &member{
		topic:       t,
		group:       group,
		name:        rand.Text(),
		session:     cmp.Or(options.Session, defaultSession),
		start:       start,
		handle:      handle,
		log:         log,
		stop:        stop,
		requestStop: requestStop,
		draining:    make(chan struct{}),
		readers:     map[int64]*shardReader{},
	}
	return wrap(m.run(), "consume", t.name)
}

var entryID = regexp.MustCompile(`^\d+(-\d+)?$`)

// parse validates the options, and returns the value of the START option of T.JOIN.
func (o ConsumeOptions) parse() (string, error) {
	session := cmp.Or(o.Session, defaultSession)
	if session < time.Second || session > time.Hour {
		return "", errors.New("Session must be from 1 second to 1 hour")
	}

	switch {
	case o.Start == "" || o.Start == Earliest:
		return "0-0", nil
	case o.Start == Latest:
		return "$", nil
	case entryID.MatchString(o.Start):
		return o.Start, nil
	default:
		return "", fmt.Errorf("Start must be Earliest, Latest or an entry's ID, not %q", o.Start)
	}
}

// member is one member of a consumer group. It sends the heartbeats, and runs a shardReader for
// each shard that the group assigns to it.
type member struct {
	topic   *Topic
	group   string
	name    string
	session time.Duration
	// The value of the START option of T.JOIN.
	start  string
	handle func(context.Context, Entry) error
	log    *slog.Logger

	// This context is done once the consumer has been asked to stop, or has failed.
	stop        context.Context
	requestStop func()
	// This channel is closed once the group has been told not to assign more shards to this member.
	draining chan struct{}

	// The time until which the session is certain to last, or nil before the first heartbeat.
	sessionEnd atomic.Pointer[time.Time]
	// Whether a request has run out of time during the shutdown.
	unreachable atomic.Bool
	// The first error that retrying cannot fix.
	failure atomic.Pointer[error]

	// The latest reader of each shard. A finished reader is kept, because the reply to a heartbeat
	// may predate the shard's release.
	readers map[int64]*shardReader
}

func (m *member) run() error {
	graceful, cancel := withGrace(m.stop)
	defer cancel()
	m.sendHeartbeats(graceful)

	// A member that never got a reply may still have joined, so it leaves in either case.
	if m.sessionEnd.Load() != nil {
		m.drain(graceful)
	}
	m.leave()

	if failure := m.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

// sendHeartbeats sends heartbeats until the consumer is asked to stop.
func (m *member) sendHeartbeats(ctx context.Context) {
	warned := false
	for m.stop.Err() == nil {
		err := m.join(ctx)
		if errors.Is(err, ErrNoTopic) && m.sessionEnd.Load() == nil {
			if !warned {
				m.log.Warn("flin: waiting for the topic to be created")
			}
			warned = true

			// Every entry of the future topic is newer than this consumer.
			if m.start == "$" {
				m.start = "0-0"
			}
		} else {
			m.check(err)
		}
		pause(m.stop, m.heartbeatInterval())
	}
}

// drain keeps the session alive until every reader has finished its entry and released its shard.
func (m *member) drain(graceful context.Context) {
	// If T.DRAIN fails, the shutdown goes ahead, and only the handover is slower.
	if _, err := m.send(graceful, "T.DRAIN", m.name); isTransient(err) {
		m.unreachable.Store(true)
	}
	close(m.draining)

	heartbeats := time.NewTicker(m.heartbeatInterval())
	defer heartbeats.Stop()
	for busy := m.busyReader(); busy != nil; busy = m.busyReader() {
		select {
		case <-busy.done:
		case <-heartbeats.C:
			m.joinWhileBusy(busy)
		}
	}
}

// joinWhileBusy sends a heartbeat during the shutdown. A heartbeat that arrived after T.LEAVE would
// rejoin the group, so it gets a moment to finish after the reader does.
func (m *member) joinWhileBusy(busy *shardReader) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(m.stop), stopGrace)
	defer cancel()

	go func() {
		select {
		case <-busy.done:
			pause(ctx, lastRequestTimeout)
			cancel()
		case <-ctx.Done():
		}
	}()
	m.check(m.join(ctx))
}

func (m *member) busyReader() *shardReader {
	for _, reader := range m.readers {
		if !isClosed(reader.done) {
			return reader
		}
	}
	return nil
}

func (m *member) leave() {
	timeout := stopGrace
	if m.unreachable.Load() {
		timeout = lastRequestTimeout
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(m.stop), timeout)
	defer cancel()

	if _, err := m.send(ctx, "T.LEAVE", m.name); isTransient(err) {
		m.log.Warn("flin: the consumer could not leave its group, "+
			"and remains until its session expires", "error", err)
	}
}

// join sends a heartbeat, and starts and stops readers to match the reply.
func (m *member) join(ctx context.Context) error {
	r := newRequest(idempotent, "T.JOIN", m.topic.name, m.group, m.name)
	r.args = append(r.args, "SESSION", milliseconds(m.session), "START", m.start)
	reply, err := m.topic.client.doInBackground(ctx, r)
	if err != nil {
		return err
	}

	owned := map[int64]bool{}
	for _, row := range toSlice(reply) {
		fields := toMap(row)
		shard := toInt(fields["shard"])
		generation := toInt(fields["generation"])
		owned[shard] = true

		previous := m.readers[shard]
		if previous == nil || previous.generation != generation {
			m.readers[shard] = m.startReader(fields, previous)
		}
		if toInt(fields["wanted"]) != 0 {
			m.readers[shard].end()
		}
	}

	for shard, reader := range m.readers {
		if !owned[shard] {
			reader.revoke()
		}
	}

	// The readers of lost shards have been stopped, so the others can rely on the new session.
	m.sessionEnd.Store(new(r.sentAt.Add(m.session)))
	return nil
}

// send sends a command whose first arguments are the topic and the group.
func (m *member) send(ctx context.Context, command string, args ...any) (any, error) {
	r := newRequest(idempotent, command, m.topic.name, m.group)
	r.args = append(r.args, args...)
	return m.topic.client.doInBackground(ctx, r)
}

// check handles the final error of a request. A transient error means that the cluster is
// unreachable, and any other error stops the consumer.
func (m *member) check(err error) {
	if isTransient(err) {
		m.unreachable.Store(true)
	} else if err != nil {
		m.failure.CompareAndSwap(nil, &err)
		m.requestStop()
	}
}

func (m *member) hasSession() bool {
	end := m.sessionEnd.Load()
	return end != nil && time.Now().Before(*end)
}

func (m *member) heartbeatInterval() time.Duration {
	return min(heartbeatIntervalMax, m.session/4)
}
