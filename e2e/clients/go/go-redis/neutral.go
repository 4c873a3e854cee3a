package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"flin.io/clients/scenario"
	"github.com/redis/go-redis/v9"
)

// Converts a reply parsed by go-redis to the scenario format.
func neutral(reply redis.Cmder) (any, error) {
	if errors.Is(reply.Err(), redis.Nil) {
		return nil, nil
	}
	if reply.Err() != nil {
		return nil, reply.Err()
	}
	switch reply := reply.(type) {
	case *redis.DurationCmd:
		return units(reply), nil
	case *redis.KeyValueSliceCmd:
		pairs := map[string]any{}
		for _, pair := range reply.Val() {
			pairs[scenario.Text(pair.Key)] = scenario.Text(pair.Value)
		}
		return pairs, nil
	case *redis.XMessageSliceCmd:
		return entries(reply.Val()), nil
	case *redis.XStreamSliceCmd:
		streams := map[string]any{}
		for _, stream := range reply.Val() {
			streams[scenario.Text(stream.Stream)] = entries(stream.Messages)
		}
		return streams, nil
	case *redis.XAutoClaimWithDeletedCmd:
		claimed, next, deleted := reply.Val()
		return []any{next, entries(claimed), scenario.Encode(deleted)}, nil
	case *redis.XPendingCmd:
		all, consumers := reply.Val(), []any{}
		for _, name := range slices.Sorted(maps.Keys(all.Consumers)) {
			consumers = append(consumers, []any{name, fmt.Sprint(all.Consumers[name])})
		}
		return []any{all.Count, all.Lower, all.Higher, consumers}, nil
	case *redis.XPendingExtCmd:
		all := []any{}
		for _, one := range reply.Val() {
			all = append(all, []any{one.ID, one.Consumer, one.Idle.Milliseconds(), one.RetryCount})
		}
		return all, nil
	case *redis.XInfoStreamCmd:
		all := reply.Val()
		return map[string]any{"length": all.Length, "groups": all.Groups, "last-generated-id": all.LastGeneratedID}, nil
	case *redis.XInfoGroupsCmd:
		groups := []any{}
		for _, one := range reply.Val() {
			groups = append(groups, map[string]any{
				"name": one.Name, "consumers": one.Consumers, "pending": one.Pending, "last-delivered-id": one.LastDeliveredID,
			})
		}
		return groups, nil
	case *redis.XInfoConsumersCmd:
		consumers := []any{}
		for _, one := range reply.Val() {
			consumers = append(consumers, map[string]any{"name": one.Name, "pending": one.Pending})
		}
		return consumers, nil
	case interface{ Val() any }:
		return scenario.Encode(reply.Val()), nil
	case interface{ Val() string }:
		return scenario.Text(reply.Val()), nil
	case interface{ Val() int64 }:
		return reply.Val(), nil
	case interface{ Val() bool }:
		return reply.Val(), nil
	case interface{ Val() []string }:
		return scenario.Encode(reply.Val()), nil
	case interface{ Val() []bool }:
		return reply.Val(), nil
	case interface{ Val() []any }:
		return scenario.Encode(reply.Val()), nil
	case interface{ Val() map[string]string }:
		return scenario.Encode(reply.Val()), nil
	}
	return nil, fmt.Errorf("%T is new here", reply)
}

func entries(messages []redis.XMessage) any {
	entries := []any{}
	for _, message := range messages {
		fields := map[string]any{}
		for name, value := range message.Values {
			fields[scenario.Text(name)] = scenario.Encode(value)
		}
		entries = append(entries, []any{message.ID, fields})
	}
	return entries
}

// Converts a duration to the command's unit. -1 and -2 are special values, not durations.
func units(reply *redis.DurationCmd) int64 {
	switch {
	case reply.Val() < 0:
		return int64(reply.Val())
	case strings.HasPrefix(reply.Name(), "p"):
		return reply.Val().Milliseconds()
	}
	return int64(reply.Val() / time.Second)
}
