package scenario

import (
	"fmt"
	"strings"
)

// Text converts bytes to a scenario's string, in which each character represents one byte.
func Text(bytes string) string {
	var text strings.Builder
	for index := range len(bytes) {
		text.WriteRune(rune(bytes[index]))
	}
	return text.String()
}

// decode is the inverse of [Text].
func decode(text string) string {
	var bytes []byte
	for _, character := range text {
		bytes = append(bytes, byte(character))
	}
	return string(bytes)
}

// Encode converts a reply that consists of Go's built-in types to the scenario format.
func Encode(value any) any {
	switch value := value.(type) {
	case string:
		return Text(value)
	case error:
		return map[string]any{"error": value.Error()}
	case []string:
		return encodeList(value)
	case []any:
		return encodeList(value)
	case map[string]string:
		return encodeMap(value)
	case map[string]any:
		return encodeMap(value)
	case map[any]any:
		return encodeMap(value)
	}
	return value
}

func encodeList[T any](values []T) []any {
	list := []any{}
	for _, value := range values {
		list = append(list, Encode(value))
	}
	return list
}

func encodeMap[K comparable, V any](values map[K]V) map[string]any {
	object := map[string]any{}
	for name, value := range values {
		object[fmt.Sprint(Encode(name))] = Encode(value)
	}
	return object
}
