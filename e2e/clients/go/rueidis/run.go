// Runs a scenario with rueidis. ../../README.md describes the arguments and the output.
package main

import (
	"context"
	"log"
	"slices"
	"time"

	"flin.io/clients/scenario"
	"github.com/redis/rueidis"
)

var ctx = context.Background()

// The player's second client sends the commands that run while a step is in progress.
type player struct {
	client rueidis.Client
	other  rueidis.Client
}

func main() {
	invocation := scenario.ParseArguments()
	player := player{client: connect(invocation), other: connect(invocation)}

	invocation.Run(func(step scenario.Step) (any, bool, error) {
		reply, err := player.play(step)
		return scenario.Encode(reply), step.Do == nil || parsers[step.Do.Name()] == nil, err
	})
}

// rueidis is not told whether the server is a cluster, so its own detection is part of the test.
func connect(invocation scenario.Invocation) rueidis.Client {
	// The client-side cache, which is enabled by default, requires RESP3.
	client, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress:  []string{invocation.Address},
		AlwaysRESP2:  invocation.Protocol == 2,
		DisableCache: invocation.Protocol == 2,
	})
	if err != nil {
		log.Fatal(err)
	}

	if (client.Mode() == rueidis.ClientModeCluster) != invocation.Cluster {
		log.Fatalf("rueidis wrongly chose %s mode for %s", client.Mode(), invocation.Address)
	}
	return client
}

func (p player) play(step scenario.Step) (any, error) {
	switch {
	case step.Transaction != nil:
		return p.transaction(step)
	case step.Pipeline != nil:
		return p.pipeline(step.Pipeline), nil
	case step.Iterate != nil:
		return p.iterate(step.Iterate)
	case step.Meanwhile != nil:
		command := build(p.other, step.Meanwhile)
		time.AfterFunc(scenario.MeanwhileDelay, func() { p.other.Do(ctx, command) })
	}

	command := step.Do
	if command == nil {
		command = step.Raw
	}
	return parse(command, p.client.Do(ctx, build(p.client, command)))
}

func (p player) pipeline(commands []scenario.Command) (replies []any) {
	for index, result := range p.client.DoMulti(ctx, buildAll(p.client, commands)...) {
		reply, err := parse(commands[index], result)
		if err != nil {
			reply = err
		}
		replies = append(replies, reply)
	}
	return replies
}

func (p player) transaction(step scenario.Step) (any, error) {
	connection, release := p.client.Dedicate()
	defer release()

	if step.Watch != nil {
		watch := connection.B().Watch().Key(step.Watch...).Build()
		if err := connection.Do(ctx, watch).Error(); err != nil {
			return nil, err
		}
	}
	if step.Meanwhile != nil {
		if err := p.other.Do(ctx, build(p.other, step.Meanwhile)).Error(); err != nil {
			return nil, err
		}
	}

	commands := rueidis.Commands{connection.B().Multi().Build()}
	commands = append(commands, buildAll(p.client, step.Transaction)...)
	commands = append(commands, connection.B().Exec().Build())

	results := connection.DoMulti(ctx, commands...)
	return parse(scenario.Command{"EXEC"}, results[len(results)-1])
}

func (p player) iterate(command scenario.Command) (any, error) {
	if command.Name() != "SCAN" {
		return scan(p.client, command[:2], command[2:])
	}

	// A cluster client has to scan each node separately.
	var keys []string
	for _, node := range p.client.Nodes() {
		found, err := scan(node, command[:1], command[1:])
		if err != nil {
			return nil, err
		}
		keys = append(keys, found...)
	}
	return keys, nil
}

// Returns the elements of all pages. The cursor is sent between prefix and options.
func scan(client rueidis.Client, prefix, options scenario.Command) ([]string, error) {
	scanner := rueidis.NewScanner(func(cursor uint64) (rueidis.ScanEntry, error) {
		command := slices.Concat(prefix, scenario.Command{cursor}, options)
		return client.Do(ctx, build(client, command)).AsScanEntry()
	})

	elements := slices.Collect(scanner.Iter())
	return elements, scanner.Err()
}
