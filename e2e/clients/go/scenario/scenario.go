// Package scenario reads a scenario and prints the reply to each step as a line of JSON.
// ../../README.md describes the format.
package scenario

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"
)

// MeanwhileDelay gives a step time to block before the second connection sends its command.
const MeanwhileDelay = 100 * time.Millisecond

// Step is one step of a scenario, without its expected reply.
type Step struct {
	Do, Raw, Iterate, Meanwhile Command
	Pipeline, Transaction       []Command
	Watch                       []string
	Wait                        int
	Keep                        map[string][]int
}

// Invocation holds the program's arguments: HOST:PORT plain|cluster 2|3 SCENARIO.
type Invocation struct {
	Address  string
	Cluster  bool
	Protocol int
	path     string
}

// Player runs one step with a library. The result raw is true if the library returned the reply
// without converting its types.
type Player func(step Step) (reply any, raw bool, err error)

// ParseArguments returns the program's arguments, or exits if their number is wrong.
func ParseArguments() Invocation {
	if len(os.Args) != 5 {
		log.Fatalf("usage: %s HOST:PORT plain|cluster 2|3 SCENARIO", os.Args[0])
	}

	return Invocation{
		Address:  os.Args[1],
		Cluster:  os.Args[2] == "cluster",
		Protocol: int(os.Args[3][0] - '0'),
		path:     os.Args[4],
	}
}

// Run plays every step of the scenario, and prints the results.
func (i Invocation) Run(play Player) {
	content, err := os.ReadFile(i.path)
	if err != nil {
		log.Fatal(err)
	}

	var steps []Step
	if err := json.Unmarshal(content, &steps); err != nil {
		log.Fatal(err)
	}

	output := json.NewEncoder(os.Stdout)
	for _, step := range steps {
		if err := output.Encode(result(step, play)); err != nil {
			log.Fatal(err)
		}
	}
}

func result(step Step, play Player) map[string]any {
	if step.Wait > 0 {
		time.Sleep(time.Duration(step.Wait) * time.Millisecond)
		return map[string]any{"reply": nil}
	}

	reply, raw, err := play(step)
	if err != nil {
		return map[string]any{"error": err.Error()}
	}

	for name, path := range step.Keep {
		part := reply
		for _, index := range path {
			part = part.([]any)[index]
		}
		kept[name] = decode(fmt.Sprint(part))
	}
	return map[string]any{"reply": reply, "raw": raw}
}
