// Times the package's operations for `cargo xtask bench --interfaces`.
// bench/src/loopback/interfaces/mod.rs describes the arguments and the output.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"flin.io/flin"
)

type workload struct {
	client              *flin.Client
	name                string
	count, bytes, batch int
}

func main() {
	var w workload
	if len(os.Args) < 6 {
		log.Fatal("usage: operations NAME COUNT BYTES BATCH OPERATION...")
	}
	_, err := fmt.Sscan(strings.Join(os.Args[2:5], " "), &w.count, &w.bytes, &w.batch)
	if err != nil {
		log.Fatal(err)
	}
	if w.client, err = flin.Connect(os.Getenv("FLIN_URL")); err != nil {
		log.Fatal(err)
	}
	defer w.client.Close()

	for _, w.name = range []string{os.Args[1] + "-warm-up", os.Args[1]} {
		for _, operation := range os.Args[5:] {
			duration, err := w.time(context.Background(), operation)
			if err != nil {
				log.Fatal(err)
			}
			fmt.Println(operation, duration.Seconds())
		}
	}
}

func (w workload) time(ctx context.Context, operation string) (time.Duration, error) {
	queue := w.client.Queue(w.name + "-queue")
	topic := w.client.Topic(w.name + "-topic")
	if err := topic.Create(ctx, 1, flin.Limits{}); err != nil {
		return 0, err
	}

	value := slices.Repeat([]byte("x"), w.bytes)
	messages := slices.Repeat([]flin.Message{{Payload: value}}, w.batch)
	fields := map[string]string{"value": string(value)}
	entries := slices.Repeat([]flin.Entry{{Key: "key", Fields: fields}}, w.batch)
	var allKeys []string
	for number := range w.count {
		allKeys = append(allKeys, fmt.Sprint(w.name, "-", number))
	}

	// A worker's or consumer's time ends with its last handler.
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var handled atomic.Int64
	var duration time.Duration
	began := time.Now()
	handle := func() error {
		if handled.Add(1) == int64(w.count) {
			duration = time.Since(began)
			stop()
		}
		return nil
	}

	var err error
	switch operation {
	case "work":
		options := flin.WorkOptions{Concurrency: w.batch}
		err = queue.Work(ctx, options, func(context.Context, flin.Job) error { return handle() })
		return duration, err
	case "read":
		err = topic.Consume(ctx, "group", func(context.Context, flin.Entry) error { return handle() })
		return duration, err
	}

	for keys := range slices.Chunk(allKeys, w.batch) {
		switch {
		case operation == "set" && w.batch == 1:
			err = w.client.Set(ctx, keys[0], value, 0)
		case operation == "set":
			values := map[string][]byte{}
			for _, key := range keys {
				values[key] = value
			}
			err = w.client.SetMany(ctx, values, 0)
		case operation == "get" && w.batch == 1:
			_, err = w.client.Get(ctx, keys[0])
		case operation == "get":
			_, err = w.client.GetMany(ctx, keys...)
		case operation == "push" && w.batch == 1:
			_, err = queue.Push(ctx, messages[0])
		case operation == "push":
			_, err = queue.PushMany(ctx, messages)
		case operation == "publish" && w.batch == 1:
			err = topic.Publish(ctx, "key", fields)
		case operation == "publish":
			err = topic.PublishMany(ctx, entries)
		default:
			err = errors.New("unknown operation " + operation)
		}
		if err != nil {
			return 0, err
		}
	}
	return time.Since(began), nil
}
