// Runs a scenario with go-redis. ../../README.md describes the arguments and the output.
package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"flin.io/clients/scenario"
	"github.com/redis/go-redis/v9"
)

var ctx = context.Background()

func main() {
	invocation := scenario.ParseArguments()
	client := connect(invocation)
	other := connect(invocation)

	invocation.Run(func(step scenario.Step) (any, bool, error) {
		reply, err := play(client, other, step)
		// go-redis's iterators also return fields and values unchanged.
		return reply, step.Raw != nil || step.Iterate != nil, err
	})
}

func connect(invocation scenario.Invocation) redis.UniversalClient {
	return redis.NewUniversalClient(&redis.UniversalOptions{
		Addrs:         []string{invocation.Address},
		IsClusterMode: invocation.Cluster,
		Protocol:      invocation.Protocol,
	})
}

func play(client, other redis.UniversalClient, step scenario.Step) (any, error) {
	switch {
	case step.Transaction != nil:
		return transaction(client, other, step)
	case step.Pipeline != nil:
		replies, _ := client.Pipelined(ctx, all(step.Pipeline))
		return each(replies), nil
	case step.Iterate != nil:
		return iterate(client, step.Iterate)
	case step.Meanwhile != nil:
		time.AfterFunc(scenario.MeanwhileDelay, func() { call(other, step.Meanwhile) })
	}
	if step.Raw != nil {
		return neutral(client.Do(ctx, step.Raw.Words()...))
	}
	return neutral(call(client, step.Do))
}

func transaction(client, other redis.UniversalClient, step scenario.Step) (any, error) {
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

func all(commands []scenario.Command) func(redis.Pipeliner) error {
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

func iterate(client redis.UniversalClient, command scenario.Command) (any, error) {
	arguments, options := command.Split()
	match, count := options["MATCH"].(string), options["COUNT"].(int64)
	var found []any
	var guard sync.Mutex
	collect := func(page *redis.ScanCmd) error {
		pages := page.Iterator()
		guard.Lock()
		defer guard.Unlock()
		for pages.Next(ctx) {
			found = append(found, scenario.Text(pages.Val()))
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
