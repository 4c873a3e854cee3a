package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Each character in a scenario's strings represents one byte.
func bytes(text string) string {
	var bytes []byte
	for _, character := range text {
		bytes = append(bytes, byte(character))
	}
	return string(bytes)
}

func text(bytes string) string {
	var text strings.Builder
	for index := range len(bytes) {
		text.WriteRune(rune(bytes[index]))
	}
	return text.String()
}

func argument(value any) any {
	switch value := value.(type) {
	case float64:
		return int64(value)
	case string:
		if name, variable := strings.CutPrefix(value, "$"); variable && name != "" {
			return kept[name]
		}
		return bytes(value)
	}
	return value
}

func parted(command []any) (arguments, options) {
	arguments, options := arguments{}, options{}
	for _, part := range command {
		if some, is := part.(map[string]any); is {
			for name, value := range some {
				options[name] = argument(value)
			}
		} else {
			arguments = append(arguments, argument(part))
		}
	}
	return arguments, options
}

func words(command command) (words []any) {
	for _, name := range strings.Fields(command[0].(string)) {
		words = append(words, name)
	}
	for _, part := range command[1:] {
		some, is := part.(map[string]any)
		if !is {
			words = append(words, argument(part))
		}
		for name, value := range some {
			words = append(words, name)
			if value != true {
				words = append(words, argument(value))
			}
		}
	}
	return words
}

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
			pairs[text(pair.Key)] = text(pair.Value)
		}
		return pairs, nil
	case *redis.XMessageSliceCmd:
		return entries(reply.Val()), nil
	case *redis.XStreamSliceCmd:
		streams := map[string]any{}
		for _, stream := range reply.Val() {
			streams[text(stream.Stream)] = entries(stream.Messages)
		}
		return streams, nil
	case *redis.XAutoClaimWithDeletedCmd:
		claimed, next, deleted := reply.Val()
		return []any{next, entries(claimed), plain(deleted)}, nil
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
		return plain(reply.Val()), nil
	case interface{ Val() string }:
		return text(reply.Val()), nil
	case interface{ Val() int64 }:
		return reply.Val(), nil
	case interface{ Val() bool }:
		return reply.Val(), nil
	case interface{ Val() []string }:
		return plain(reply.Val()), nil
	case interface{ Val() []bool }:
		return reply.Val(), nil
	case interface{ Val() []any }:
		return plain(reply.Val()), nil
	case interface{ Val() map[string]string }:
		return plain(reply.Val()), nil
	}
	return nil, fmt.Errorf("%T is new here", reply)
}

func plain(value any) any {
	list, pairs := []any{}, map[string]any{}
	switch value := value.(type) {
	case string:
		return text(value)
	case error:
		return map[string]any{"error": value.Error()}
	case []string:
		for _, one := range value {
			list = append(list, text(one))
		}
		return list
	case []any:
		for _, one := range value {
			list = append(list, plain(one))
		}
		return list
	case map[string]string:
		for name, one := range value {
			pairs[text(name)] = text(one)
		}
		return pairs
	case map[any]any:
		for name, one := range value {
			pairs[fmt.Sprint(plain(name))] = plain(one)
		}
		return pairs
	}
	return value
}

func entries(messages []redis.XMessage) any {
	entries := []any{}
	for _, message := range messages {
		fields := map[string]any{}
		for name, value := range message.Values {
			fields[text(name)] = plain(value)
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
