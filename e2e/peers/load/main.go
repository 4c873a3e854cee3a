// Command load puts RabbitMQ or Kafka under the same load that `flin-bench load` generates for Flin
// and NATS, and prints the same figures as JSON. It uses each system's recommended Go client.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"
)

// An options value describes the load. The flags match `flin-bench load work` and
// `flin-bench load topic`.
type options struct {
	members     []string
	connections int
	queues      int
	shards      int
	consumers   int
	valueSize   int
	together    int
	text        bool
	time        time.Duration
}

var loads = map[string]func(options) (figures, error){
	"work":  work,
	"topic": topic,
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(arguments []string) error {
	if len(arguments) == 0 || loads[arguments[0]] == nil {
		return fmt.Errorf("what to do: `work` at queues of RabbitMQ, or publish to a `topic` of Kafka")
	}
	var o options
	flags := flag.NewFlagSet(arguments[0], flag.ContinueOnError)
	members := flags.String("members", "", "the servers, each host:port, with commas between them")
	flags.IntVar(&o.connections, "connections", 64, "workers or publishers, each with a connection of its own")
	flags.IntVar(&o.queues, "queues", 1, "how many queues the workers are dealt out over")
	flags.IntVar(&o.shards, "shards", 8, "how many partitions the topic has")
	flags.IntVar(&o.consumers, "consumers", 3, "how many consumers share them")
	flags.IntVar(&o.valueSize, "value-size", 1024, "the length of messages")
	flags.IntVar(&o.together, "together", 1, "how many entries are published at once; what is counted are entries")
	flags.BoolVar(&o.text, "text", false, "publish text, which can be compressed, and not random bytes")
	seconds := flags.Int("seconds", 10, "how long to measure")
	if err := flags.Parse(arguments[1:]); err != nil {
		return err
	}
	if *members == "" {
		return fmt.Errorf("--members names the servers")
	}
	o.members, o.time = strings.Split(*members, ","), time.Duration(*seconds)*time.Second
	found, err := loads[arguments[0]](o)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(found)
}

func (o options) member(number int) string { return o.members[number%len(o.members)] }

// Returns either random bytes, so that no server benefits from compression, or text from a small
// vocabulary.
func (o options) payload() []byte {
	if o.text {
		var text []byte
		for len(text) < o.valueSize {
			text = append(text, words[rand.IntN(len(words))]...)
		}
		return text[:o.valueSize]
	}
	payload := make([]byte, o.valueSize)
	for at := range payload {
		payload[at] = byte(rand.Uint32())
	}
	return payload
}

// The vocabulary. The number and length of the words match the texts of `flin-bench load`.
var words = func() [256][]byte {
	var all [256][]byte
	for at := range all {
		for range 3 + rand.IntN(7) {
			all[at] = append(all[at], byte('a'+rand.IntN(26)))
		}
		all[at] = append(all[at], ' ')
	}
	return all
}()
