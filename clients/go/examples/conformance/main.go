// One process in the conformance test. xtask/src/workers/conformance.rs specifies its behavior.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"flin.io/flin"
)

func main() {
	if err := run(context.Background(), os.Args[1], os.Args[2], os.Args[3], number(os.Args[4])); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, role, name, process string, count int) error {
	client, err := flin.Connect(os.Getenv("FLIN_URL"))
	if err != nil {
		return err
	}
	queue, topic := client.Queue(name+"-jobs"), client.Topic(name+"-events")

	switch role {
	case "produce":
		return produce(ctx, queue, topic, count)
	case "work":
		options := flin.WorkOptions{Concurrency: 4, Lease: 8 * time.Second}
		return queue.Work(ctx, options, func(_ context.Context, job flin.Job) error {
			own := number(string(job.Payload))
			fmt.Println("start", process, own)
			if own%50 == 7 && job.Deliveries == 1 {
				return errors.New("not this time")
			}
			time.Sleep(time.Duration(number(job.Headers["ms"])) * time.Millisecond)
			fmt.Println("done", process, own)
			return nil
		})
	default:
		return topic.Consume(ctx, "readers", func(_ context.Context, entry flin.Entry) error {
			fmt.Println("entry", process, entry.Fields["number"])
			return nil
		})
	}
}

func produce(ctx context.Context, queue *flin.Queue, topic *flin.Topic, count int) error {
	for own := range count {
		text, group := strconv.Itoa(own), strconv.Itoa(own%10)
		message := flin.Message{Payload: []byte(text), Group: group, Headers: map[string]string{"ms": "100"}}
		if _, err := queue.Push(ctx, message); err != nil {
			return err
		}
		if err := topic.Publish(ctx, group, map[string]string{"number": text}); err != nil {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil
}

func number(text string) int {
	parsed, err := strconv.Atoi(text)
	if err != nil {
		log.Fatal(err)
	}
	return parsed
}
