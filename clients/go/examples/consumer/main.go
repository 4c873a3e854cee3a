// The consumer of the manual.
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
	return client.Topic("orders").Consume(ctx, "billing", func(_ context.Context, entry flin.Entry) error {
		_, err := fmt.Println("billing", entry.Fields["total"])
		return err
	})
}
