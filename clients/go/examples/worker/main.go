// The worker of the manual.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"flin.io/flin"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	client, err := flin.Connect(os.Getenv("FLIN_URL"))
	if err != nil {
		return err
	}
	return client.Queue("mails").Work(ctx, flin.WorkOptions{Concurrency: 8}, func(_ context.Context, job flin.Job) error {
		_, err := fmt.Printf("sending %s\n", job.Payload)
		return err
	})
}
