// The web service of the manual, which runs a worker next to its HTTP server.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"flin.io/flin"
)

func main() {
	client, err := flin.New(os.Getenv("FLIN_URL"))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	go func() { log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil)) }()
	if err := work(client); err != nil {
		log.Fatal(err)
	}
}

func work(client *flin.Client) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	return client.Queue("mails").Work(ctx, flin.WorkOptions{IgnoreSignals: true}, send)
}

func send(_ context.Context, job flin.Job) error {
	_, err := fmt.Printf("sending %s\n", job.Payload)
	return err
}
