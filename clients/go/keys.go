package flin

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"
)

var errNegativeTTL = errors.New("the TTL must not be negative; use 0 for none")

// Get returns the value of a key, or [ErrNotFound] if the key does not exist.
func (c *Client) Get(ctx context.Context, key string) ([]byte, error) {
	reply, err := c.do(ctx, newRequest(readOnly, "GET", key))
	if err != nil {
		return nil, wrap(err, "get", key)
	}
	if reply == nil {
		return nil, ErrNotFound
	}
	return []byte(toString(reply)), nil
}

// Set sets the value of a key. The key expires after ttl, or never if ttl is 0.
//
// If the reply is lost, Set fails with [ErrUnknownOutcome], because a retry could overwrite a newer
// value from another client.
func (c *Client) Set(ctx context.Context, key string, value []byte, ttl time.Duration) error {
	if ttl < 0 {
		return wrap(errNegativeTTL, "set", key)
	}

	r := newRequest(unrepeatable, "SET", key, string(value))
	if ttl > 0 {
		r.args = append(r.args, "PX", milliseconds(ttl))
	}
	_, err := c.do(ctx, r)
	return wrap(err, "set", key)
}

// Delete deletes a key, and reports whether it existed. Like [Client.Set], it can fail with
// [ErrUnknownOutcome].
func (c *Client) Delete(ctx context.Context, key string) (bool, error) {
	reply, err := c.do(ctx, newRequest(unrepeatable, "DEL", key))
	return toInt(reply) > 0, wrap(err, "delete", key)
}

// GetMany returns the values of the keys that exist. The keys are read from their leaders in
// parallel, so the result is not a snapshot. If some keys cannot be read, GetMany returns the other
// values and a [BatchError].
func (c *Client) GetMany(ctx context.Context, keys ...string) (map[string][]byte, error) {
	values := make(map[string][]byte, len(keys))
	build := func(keys []string) *request {
		return newRequest(readOnly, "MGET", keys[0], toArgs(keys[1:])...)
	}
	collect := func(keys []string, reply any) {
		for index, key := range keys {
			if value, ok := at(reply, index).(string); ok {
				values[key] = []byte(value)
			}
		}
	}

	err := c.sendBySlot(ctx, keys, nil, build, collect)
	return values, wrap(err, "get", "keys")
}

// SetMany sets several keys, which expire after ttl, or never if ttl is 0. The batch is not atomic.
// If some keys fail, the error is a [BatchError].
func (c *Client) SetMany(ctx context.Context, values map[string][]byte, ttl time.Duration) error {
	if ttl < 0 {
		return wrap(errNegativeTTL, "set", "keys")
	}
	for key, value := range values {
		if len(value) > argumentBytesMax {
			return wrap(errTooLarge, "set", key)
		}
	}

	build := func(keys []string) *request {
		var pairs []any
		for _, key := range keys {
			pairs = append(pairs, key, string(values[key]))
		}

		args := slices.Concat([]any{"MSET"}, pairs)
		if ttl > 0 {
			args = slices.Concat([]any{"MSETEX", strconv.Itoa(len(keys))}, pairs)
			args = append(args, "PX", milliseconds(ttl))
		}
		return &request{args: args, key: keys[0], effect: unrepeatable}
	}
	ignoreReply := func([]string, any) {}

	err := c.sendBySlot(ctx, slices.Collect(maps.Keys(values)), values, build, ignoreReply)
	return wrap(err, "set", "keys")
}

// DeleteMany deletes several keys, and returns how many of them existed. The batch is not atomic.
// If some keys fail, the error is a [BatchError], and the count covers the other keys.
func (c *Client) DeleteMany(ctx context.Context, keys ...string) (int64, error) {
	var deleted int64
	build := func(keys []string) *request {
		return newRequest(unrepeatable, "DEL", keys[0], toArgs(keys[1:])...)
	}
	collect := func(_ []string, reply any) {
		deleted += toInt(reply)
	}

	err := c.sendBySlot(ctx, keys, nil, build, collect)
	return deleted, wrap(err, "delete", "keys")
}

// sendBySlot splits the keys into chunks, and sends one chunk at a time. It calls build to create
// one request for each hash slot in a chunk, and passes each successful reply to collect. values
// is only used to determine the size of a chunk.
func (c *Client) sendBySlot(
	ctx context.Context,
	keys []string,
	values map[string][]byte,
	build func(keys []string) *request,
	collect func(keys []string, reply any),
) error {
	ctx, cancel := c.limit(ctx)
	defer cancel()

	failed := map[string]error{}
	for len(keys) > 0 {
		length := chunkLength(keys, func(key string) int { return len(key) + len(values[key]) })
		slots := map[int][]string{}
		for _, key := range keys[:length] {
			slot := slotOf(key)
			slots[slot] = append(slots[slot], key)
		}
		keys = keys[length:]

		groups := slices.Collect(maps.Values(slots))
		requests := make([]*request, len(groups))
		for index, group := range groups {
			requests[index] = build(group)
		}
		c.send(ctx, requests...)

		for index, r := range requests {
			if r.err == nil {
				collect(groups[index], r.reply)
				continue
			}
			for _, key := range groups[index] {
				failed[key] = r.err
			}
		}
	}
	return batchError(failed)
}

func toArgs(texts []string) []any {
	args := make([]any, len(texts))
	for index, text := range texts {
		args[index] = text
	}
	return args
}
