package flin

import (
	"strconv"
	"time"
)

// These functions convert between Go values and RESP2 or RESP3. A reply of another type yields the
// zero value.

// milliseconds rounds up, so that a short duration does not become zero.
func milliseconds(duration time.Duration) int64 {
	if duration%time.Millisecond > 0 {
		return duration.Milliseconds() + 1
	}
	return duration.Milliseconds()
}

func fromBool(value bool) int {
	if value {
		return 1
	}
	return 0
}

func toSlice(reply any) []any {
	elements, _ := reply.([]any)
	return elements
}

// at returns an element of an array, or nil if there is none.
func at(reply any, index int) any {
	if elements := toSlice(reply); index < len(elements) {
		return elements[index]
	}
	return nil
}

func toString(reply any) string {
	text, _ := reply.(string)
	return text
}

func toInt(reply any) int64 {
	if text, ok := reply.(string); ok {
		number, _ := strconv.ParseInt(text, 10, 64)
		return number
	}
	number, _ := reply.(int64)
	return number
}

// toDuration converts a number of milliseconds.
func toDuration(reply any) time.Duration {
	return time.Duration(toInt(reply)) * time.Millisecond
}

// toMap converts a RESP3 map, or an array of alternating names and values.
func toMap(reply any) map[string]any {
	found := map[string]any{}
	switch reply := reply.(type) {
	case map[any]any:
		for name, value := range reply {
			found[toString(name)] = value
		}
	case []any:
		for index := 0; index+1 < len(reply); index += 2 {
			found[toString(reply[index])] = reply[index+1]
		}
	}
	return found
}

// toStringMap is like toMap, for values that are strings.
func toStringMap(reply any) map[string]string {
	found := map[string]string{}
	for name, value := range toMap(reply) {
		found[name] = toString(value)
	}
	return found
}
