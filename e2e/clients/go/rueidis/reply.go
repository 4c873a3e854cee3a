package main

import (
	"flin.io/clients/scenario"
	"github.com/redis/rueidis"
)

// The commands whose replies rueidis converts with a specific method. The replies of all other
// commands are compared as they arrive.
var parsers = map[string]func(rueidis.RedisResult) (any, error){
	"CONFIG GET": stringMap,
	"HGETALL":    stringMap,
	"XRANGE":     entries,
	"XREAD":      streams,
	"XREADGROUP": streams,
	"XREVRANGE":  entries,
}

func parse(command scenario.Command, result rueidis.RedisResult) (any, error) {
	if rueidis.IsRedisNil(result.Error()) {
		return nil, nil
	}
	if parser := parsers[command.Name()]; parser != nil {
		return parser(result)
	}
	return result.ToAny()
}

func stringMap(result rueidis.RedisResult) (any, error) {
	return result.AsStrMap()
}

func entries(result rueidis.RedisResult) (any, error) {
	found, err := result.AsXRange()
	return entryList(found), err
}

func streams(result rueidis.RedisResult) (any, error) {
	found, err := result.AsXRead()

	byName := map[string]any{}
	for name, entries := range found {
		byName[name] = entryList(entries)
	}
	return byName, err
}

func entryList(entries []rueidis.XRangeEntry) (list []any) {
	for _, entry := range entries {
		list = append(list, []any{entry.ID, entry.FieldValues})
	}
	return list
}
