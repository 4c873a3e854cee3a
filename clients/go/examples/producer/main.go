// The producer of the manual.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"flin.io/flin"
)

func main() {
	client, err := flin.New(os.Getenv("FLIN_URL"))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	ctx := context.Background()
	if err := push(ctx, client.Queue("mails")); err != nil {
		log.Fatal(err)
	}
	if err := publish(ctx, client.Topic("orders")); err != nil {
		log.Fatal(err)
	}
}

func push(ctx context.Context, mails *flin.Queue) error {
	if _, err := mails.Push(ctx, flin.Message{Payload: []byte("hello"), Group: "ada"}); err != nil {
		return err
	}
	reminder := flin.Message{Payload: []byte("call Ada"), ID: "reminder-7", Replace: true, Delay: time.Hour}
	result, err := mails.Add(ctx, reminder)
	fmt.Println(result.Outcome)
	return err
}

func publish(ctx context.Context, orders *flin.Topic) error {
	if err := orders.Create(ctx, 8, flin.Limits{}); err != nil {
		return err
	}
	return orders.Publish(ctx, "ada", map[string]string{"total": "12"})
}
