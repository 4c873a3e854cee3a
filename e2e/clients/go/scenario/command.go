package scenario

import "strings"

// Command is a command's name, followed by its arguments and by objects that hold its options.
type Command []any

// The values that earlier steps have saved, by name.
var kept = map[string]string{}

// Name returns the command's name, which includes the subcommand if there is one.
func (c Command) Name() string {
	return c[0].(string)
}

// Split returns the command's positional arguments and its options.
func (c Command) Split() (arguments []any, options map[string]any) {
	options = map[string]any{}
	for _, part := range c[1:] {
		object, isObject := part.(map[string]any)
		if !isObject {
			arguments = append(arguments, argument(part))
		}
		for name, value := range object {
			options[name] = argument(value)
		}
	}
	return arguments, options
}

// Words returns the command as it is sent to the server.
func (c Command) Words() (words []any) {
	for _, name := range strings.Fields(c.Name()) {
		words = append(words, name)
	}

	for _, part := range c[1:] {
		object, isObject := part.(map[string]any)
		if !isObject {
			words = append(words, argument(part))
		}
		for name, value := range object {
			words = append(words, name)
			if value != true {
				words = append(words, argument(value))
			}
		}
	}
	return words
}

func argument(value any) any {
	switch value := value.(type) {
	case float64:
		return int64(value)
	case string:
		if name, isVariable := strings.CutPrefix(value, "$"); isVariable && name != "" {
			return kept[name]
		}
		return decode(value)
	}
	return value
}
