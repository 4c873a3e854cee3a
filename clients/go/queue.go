package flin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"
)

// The server's limits for the parts of a message.
const (
	groupBytesMax = 256
	textBytesMax  = 64 << 10
)

// Queue is a handle to a queue, returned by [Client.Queue].
type Queue struct {
	client *Client
	name   string
}

// Message is a message for [Queue.Push], [Queue.Add] or [Queue.PushMany].
type Message struct {
	Payload []byte
	Headers map[string]string
	// ID deduplicates messages. The message is not added if the queue has recently seen this ID. In
	// a sharded queue, always use an ID with the same Group.
	ID string
	// Group is the FIFO group. Messages in the same group run one at a time, in order.
	Group string
	// Priority ranges from 0 to 9. Messages with a higher priority run first.
	Priority int
	// Delay postpones the first delivery. A negative delay means no delay.
	Delay time.Duration
	// TTL is the message's time to live. If it is zero, the queue's setting applies.
	TTL time.Duration
	// Timeout is the time limit of each delivery. If it is zero, the queue's setting applies.
	Timeout time.Duration
	// Unique makes the message a duplicate exactly while another message with its ID is ready,
	// delayed or leased.
	Unique bool
	// Replace is like Unique, but replaces a ready or delayed message with the same ID. If that
	// message is leased, it keeps running and this message is added, so both versions can run
	// concurrently unless they share a Group. A message that was pushed with a plain ID is only
	// replaced within [Settings.Deduplication] (5 minutes by default).
	Replace bool
}

// Outcome says what a queue did with a message.
type Outcome string

// The outcomes of [Queue.Add] and [Queue.PushMany].
const (
	Added     Outcome = "added"
	Duplicate Outcome = "duplicate"
	Replaced  Outcome = "replaced"
)

// PushResult is the result of adding a message.
type PushResult struct {
	// Number identifies the message. For a duplicate, it is the number of the original message.
	Number  int64
	Outcome Outcome
}

// State is the state of a message in its queue.
type State string

// The states of a message.
const (
	Ready   State = "ready"
	Delayed State = "delayed"
	Leased  State = "leased"
	Dead    State = "dead"
)

// MessageInfo describes a message that [Queue.Find] has found.
type MessageInfo struct {
	Number     int64
	State      State
	Payload    []byte
	Headers    map[string]string
	Priority   int
	Deliveries int64
	// Until is when the message's delay or lease ends, or zero if it has neither.
	Until time.Time
	// Reason says why a dead letter has failed.
	Reason string
}

// Lengths holds the number of messages in each state.
type Lengths struct {
	Ready   int64
	Leased  int64
	Delayed int64
	Dead    int64
}

// Push adds a message and returns its number. The message is only added once, even if a failover
// forces a retry, provided that the retry happens within [Settings.Deduplication].
func (q *Queue) Push(ctx context.Context, message Message) (int64, error) {
	if message.Unique || message.Replace || message.Timeout != 0 {
		result, err := q.Add(ctx, message)
		return result.Number, err
	}
	if err := message.validate(); err != nil {
		return 0, wrap(err, "push to", q.name)
	}

	// A plain message uses Q.PUSH, so that a user who may only run that command can push it.
	// A random ID makes retries safe if the message has no ID.
	id := cmp.Or(message.ID, rand.Text())
	args := append(message.optionArgs(), "ID", id, "VALUES", string(message.Payload))
	reply, err := q.client.do(ctx, newRequest(idempotent, "Q.PUSH", q.name, args...))
	return toInt(at(reply, 0)), wrap(err, "push to", q.name)
}

// Add is like [Queue.Push], but also says whether the message was a duplicate or replaced another.
func (q *Queue) Add(ctx context.Context, message Message) (PushResult, error) {
	if err := message.validate(); err != nil {
		return PushResult{}, wrap(err, "push to", q.name)
	}

	reply, err := q.client.do(ctx, newRequest(idempotent, "Q.ADD", q.name, message.addArgs()...))
	result, err := parsePushResult(at(reply, 0), err)
	return result, wrap(err, "push to", q.name)
}

// PushMany adds the messages in order, and returns one result for each. If any message is invalid,
// nothing is sent.
//
// PushMany sends up to 1,000 messages at a time, and stops after a request in which a message has
// failed. The error is then a [BatchError], which lists the failed and the unsent messages.
func (q *Queue) PushMany(ctx context.Context, messages []Message) ([]PushResult, error) {
	encoded := make([][]any, len(messages))
	for index, message := range messages {
		if err := message.validate(); err != nil {
			return nil, wrap(fmt.Errorf("message %d: %w", index, err), "push to", q.name)
		}
		encoded[index] = message.addArgs()
	}

	ctx, cancel := q.client.limit(ctx)
	defer cancel()

	results := make([]PushResult, len(messages))
	failed := map[int]error{}
	next := 0
	for next < len(messages) && len(failed) == 0 {
		length := chunkLength(encoded[next:], argumentBytes)
		args := slices.Concat(encoded[next : next+length]...)
		reply, requestErr := q.client.do(ctx, newRequest(idempotent, "Q.ADD", q.name, args...))

		for offset := range length {
			result, err := parsePushResult(at(reply, offset), requestErr)
			results[next] = result
			if err != nil {
				failed[next] = err
			}
			next++
		}
	}

	unsent := errors.New("the message was not sent, because an earlier message failed")
	for ; next < len(messages); next++ {
		failed[next] = unsent
	}
	return results, wrap(batchError(failed), "push to", q.name)
}

// Remove removes a message that is not leased, and reports whether there was one. If a retry
// finds no message, the first attempt may have removed it, so Remove fails with
// [ErrUnknownOutcome].
func (q *Queue) Remove(ctx context.Context, number int64) (bool, error) {
	r := newRequest(idempotent, "Q.REMOVE", q.name, number)
	reply, err := q.client.do(ctx, r)
	if err == nil && toInt(reply) == 0 && r.uncertain {
		err = ErrUnknownOutcome
	}
	return toInt(reply) > 0, wrap(err, "remove from", q.name)
}

var errEmptyID = errors.New("the ID must not be empty")

// Find returns the message with the given [Message.ID], or [ErrNotFound].
func (q *Queue) Find(ctx context.Context, id string) (MessageInfo, error) {
	if id == "" {
		return MessageInfo{}, wrap(errEmptyID, "find in", q.name)
	}

	reply, err := q.client.do(ctx, newRequest(readOnly, "Q.FIND", q.name, id))
	if err != nil {
		return MessageInfo{}, wrap(err, "find in", q.name)
	}
	if reply == nil {
		return MessageInfo{}, ErrNotFound
	}

	fields := toMap(reply)
	info := MessageInfo{
		Number:     toInt(fields["id"]),
		State:      State(toString(fields["state"])),
		Payload:    []byte(toString(fields["payload"])),
		Headers:    toStringMap(fields["headers"]),
		Priority:   int(toInt(fields["priority"])),
		Deliveries: toInt(fields["deliveries"]),
		Reason:     toString(fields["reason"]),
	}
	if until := toInt(fields["until-ms"]); until != 0 {
		info.Until = time.UnixMilli(until)
	}
	return info, nil
}

// Cancel removes the message with the given [Message.ID] in any state, and reports whether it
// existed. If the job is running, its context is canceled with [ErrLeaseLost] at the next renewal.
//
// If the reply is lost, Cancel fails with [ErrUnknownOutcome], because a retry could remove a newer
// message with the same ID.
func (q *Queue) Cancel(ctx context.Context, id string) (bool, error) {
	if id == "" {
		return false, wrap(errEmptyID, "cancel in", q.name)
	}

	reply, err := q.client.do(ctx, newRequest(unrepeatable, "Q.CANCEL", q.name, id))
	return toInt(reply) > 0, wrap(err, "cancel in", q.name)
}

// Lengths counts the messages. All counts are zero if the queue does not exist.
func (q *Queue) Lengths(ctx context.Context) (Lengths, error) {
	reply, err := q.client.do(ctx, newRequest(readOnly, "Q.LEN", q.name))
	fields := toMap(reply)
	return Lengths{
		Ready:   toInt(fields["ready"]),
		Leased:  toInt(fields["leased"]),
		Delayed: toInt(fields["delayed"]),
		Dead:    toInt(fields["dead"]),
	}, wrap(err, "count", q.name)
}

func (m Message) validate() error {
	switch {
	case (m.Unique || m.Replace) && m.ID == "":
		return errors.New("Unique and Replace require an ID")
	case m.Priority < 0 || m.Priority > 9:
		return fmt.Errorf("Priority must be from 0 to 9, not %d", m.Priority)
	case m.TTL < 0 || m.Timeout < 0:
		return errors.New("TTL and Timeout must not be negative")
	case len(m.Payload) > argumentBytesMax:
		return errors.New("Payload is limited to 16 MiB")
	case len(m.Group) > groupBytesMax:
		return errors.New("Group is limited to 256 bytes")
	case len(m.ID) > textBytesMax:
		return errors.New("ID is limited to 64 KiB")
	}

	for name, value := range m.Headers {
		if len(name) > textBytesMax || len(value) > textBytesMax {
			return errors.New("the name and the value of a header are each limited to 64 KiB")
		}
	}
	return nil
}

// optionArgs returns the options that Q.PUSH and Q.ADD have in common.
func (m Message) optionArgs() []any {
	var args []any
	if m.Group != "" {
		args = append(args, "GROUP", m.Group)
	}
	if m.Priority != 0 {
		args = append(args, "PRIORITY", m.Priority)
	}
	if m.Delay > 0 {
		args = append(args, "DELAY", milliseconds(m.Delay))
	}
	if m.TTL != 0 {
		args = append(args, "TTL", milliseconds(m.TTL))
	}
	for name, value := range m.Headers {
		args = append(args, "HEADER", name, value)
	}
	return args
}

// addArgs returns the message as arguments of Q.ADD, with a new token that makes retries safe.
func (m Message) addArgs() []any {
	var args []any
	if m.ID != "" {
		args = append(args, "ID", m.ID)
	}
	if m.Replace {
		args = append(args, "REPLACE")
	} else if m.Unique {
		args = append(args, "UNIQUE")
	}

	args = append(args, "TOKEN", rand.Text())
	args = append(args, m.optionArgs()...)
	if m.Timeout != 0 {
		args = append(args, "TIMEOUT", milliseconds(m.Timeout))
	}
	return append(args, "PAYLOAD", string(m.Payload))
}

// parsePushResult parses one element of the reply to Q.ADD, unless the whole request has failed.
func parsePushResult(element any, requestErr error) (PushResult, error) {
	if requestErr != nil {
		return PushResult{}, requestErr
	}
	if err, ok := element.(error); ok {
		return PushResult{}, classify(err)
	}

	number := toInt(at(element, 0))
	outcome := Outcome(toString(at(element, 1)))
	return PushResult{Number: number, Outcome: outcome}, nil
}
