// Runs a scenario with go-redis and prints the reply to each step as a line of JSON. ../README.md
// describes the format.
//
//	run HOST:PORT plain|cluster 2|3 SCENARIO
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

type step struct {
	Do, Raw, Iterate, Meanwhile command
	Pipeline, Transaction       []command
	Watch                       []string
	Wait                        int
	Keep                        map[string][]int
}

// A command's name, its arguments, and objects that hold its options.
type command []any

var (
	ctx  = context.Background()
	kept = map[string]string{}
)

func main() {
	client, other := connect(os.Args[1:]), connect(os.Args[1:])
	text, err := os.ReadFile(os.Args[4])
	var steps []step
	if err == nil {
		err = json.Unmarshal(text, &steps)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	answers := json.NewEncoder(os.Stdout)
	for _, step := range steps {
		reply, err := play(client, other, step)
		if err != nil {
			answers.Encode(map[string]any{"error": err.Error()})
			continue
		}
		for name, path := range step.Keep {
			part := reply
			for _, index := range path {
				part = part.([]any)[index]
			}
			kept[name] = bytes(fmt.Sprint(part))
		}
		// go-redis's iterators also return fields and values unchanged.
		answers.Encode(map[string]any{"reply": reply, "raw": step.Raw != nil || step.Iterate != nil})
	}
}

func connect(arguments []string) redis.UniversalClient {
	options := &redis.UniversalOptions{
		Addrs:         []string{arguments[0]},
		IsClusterMode: arguments[1] == "cluster",
		Protocol:      int(arguments[2][0] - '0'),
	}
	return redis.NewUniversalClient(options)
}

func play(client, other redis.UniversalClient, step step) (any, error) {
	switch {
	case step.Wait > 0:
		time.Sleep(time.Duration(step.Wait) * time.Millisecond)
		return nil, nil
	case step.Transaction != nil:
		return transaction(client, other, step)
	case step.Pipeline != nil:
		replies, _ := client.Pipelined(ctx, all(step.Pipeline))
		return each(replies), nil
	case step.Iterate != nil:
		return iterate(client, step.Iterate)
	case step.Meanwhile != nil:
		time.AfterFunc(100*time.Millisecond, func() { call(other, step.Meanwhile) })
	}
	if step.Raw != nil {
		return neutral(client.Do(ctx, words(step.Raw)...))
	}
	return neutral(call(client, step.Do))
}

func transaction(client, other redis.UniversalClient, step step) (any, error) {
	if step.Watch == nil {
		replies, _ := client.TxPipelined(ctx, all(step.Transaction))
		return each(replies), nil
	}
	var replies []redis.Cmder
	err := client.Watch(ctx, func(watching *redis.Tx) (err error) {
		if step.Meanwhile != nil {
			call(other, step.Meanwhile)
		}
		replies, err = watching.TxPipelined(ctx, all(step.Transaction))
		return err
	}, step.Watch...)
	if errors.Is(err, redis.TxFailedErr) {
		return nil, nil
	}
	return each(replies), nil
}

func all(commands []command) func(redis.Pipeliner) error {
	return func(pipeline redis.Pipeliner) error {
		for _, command := range commands {
			call(pipeline, command)
		}
		return nil
	}
}

func each(replies []redis.Cmder) []any {
	var all []any
	for _, reply := range replies {
		one, err := neutral(reply)
		if err != nil {
			one = map[string]any{"error": err.Error()}
		}
		all = append(all, one)
	}
	return all
}

func iterate(client redis.UniversalClient, command command) (any, error) {
	arguments, options := parted(command[1:])
	match, count := options["MATCH"].(string), options["COUNT"].(int64)
	var found []any
	var guard sync.Mutex
	collect := func(page *redis.ScanCmd) error {
		pages := page.Iterator()
		guard.Lock()
		defer guard.Unlock()
		for pages.Next(ctx) {
			found = append(found, text(pages.Val()))
		}
		return pages.Err()
	}
	switch command[0] {
	case "HSCAN":
		return found, collect(client.HScan(ctx, arguments[0].(string), 0, match, count))
	case "SSCAN":
		return found, collect(client.SScan(ctx, arguments[0].(string), 0, match, count))
	}
	scan := func(ctx context.Context, client *redis.Client) error {
		if kind, typed := options["TYPE"].(string); typed {
			return collect(client.ScanType(ctx, 0, match, count, kind))
		}
		return collect(client.Scan(ctx, 0, match, count))
	}
	var err error
	if cluster, clustered := client.(*redis.ClusterClient); clustered {
		err = cluster.ForEachMaster(ctx, scan)
	} else {
		err = scan(ctx, client.(*redis.Client))
	}
	return found, err
}
