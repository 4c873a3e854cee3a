package main

import (
	"fmt"
	"slices"
	"strings"

	"flin.io/clients/scenario"
	"github.com/redis/rueidis"
)

// The commands whose first argument is not a key.
var keyless = []string{"CLUSTER KEYSLOT", "COMMAND GETKEYS", "CONFIG GET", "ECHO", "EVAL", "PING", "SCAN", "SELECT"}

// The commands that may block, which rueidis sends on a separate connection.
var blocking = []string{"BLMOVE", "BLPOP", "BRPOP", "BRPOPLPUSH", "Q.TAKE", "XREAD", "XREADGROUP"}

// Builds a command with the generic builder. The typed builders produce the same request, because
// they only add type checks and determine the key and whether the command blocks.
func build(client rueidis.Client, command scenario.Command) rueidis.Completed {
	var words []string
	for _, word := range command.Words() {
		words = append(words, fmt.Sprint(word))
	}

	if slices.Contains(keyless, command.Name()) {
		return client.B().Arbitrary(words...).Build()
	}

	key := len(strings.Fields(command.Name()))
	if strings.HasPrefix(command.Name(), "XREAD") {
		key = slices.Index(words, "STREAMS") + 1
	}

	builder := client.B().Arbitrary(words[:key]...).Keys(words[key]).Args(words[key+1:]...)
	if slices.Contains(blocking, command.Name()) {
		return builder.Blocking()
	}
	return builder.Build()
}

func buildAll(client rueidis.Client, commands []scenario.Command) (built rueidis.Commands) {
	for _, command := range commands {
		built = append(built, build(client, command))
	}
	return built
}
