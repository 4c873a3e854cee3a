package flin_test

import (
	"context"
	"log"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"flin.io/flin"
)

// With these variables, the test program runs a worker instead of the tests.
const (
	childQueueVariable  = "FLIN_TEST_QUEUE"
	childIgnoreVariable = "FLIN_TEST_IGNORE_SIGNALS"
)

// runChild runs jobs that last until the shutdown, or forever if their payload is "hang".
func runChild(queue string) {
	client, err := flin.Connect(clusterURL)
	if err != nil {
		log.Fatal(err)
	}

	options := flin.WorkOptions{IgnoreSignals: os.Getenv(childIgnoreVariable) != ""}
	err = client.Queue(queue).Work(context.Background(), options, func(ctx context.Context, job flin.Job) error {
		log.Print("started")
		<-flin.Stopping(ctx)
		if string(job.Payload) == "hang" {
			<-ctx.Done()
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
}

type child struct {
	*exec.Cmd
	queue  *flin.Queue
	output *logBuffer
}

// startChild starts a worker in another process, and waits until it runs a job with this payload.
func startChild(t *testing.T, payload string, variables ...string) child {
	client, _ := connect(t, flin.Options{})
	name := newName(t, "Q.DELETE")
	c := child{Cmd: exec.CommandContext(t.Context(), os.Args[0]), queue: client.Queue(name), output: &logBuffer{}}
	push(t, c.queue, flin.Message{Payload: []byte(payload)})

	c.Env = append(append(os.Environ(), childQueueVariable+"="+name), variables...)
	c.Stderr = c.output
	succeed(t, c.Start())
	c.output.await(t, "started")
	return c
}

func (c child) exit(t *testing.T) error {
	result := make(chan error, 1)
	go func() { result <- c.Wait() }()
	return receive(t, result)
}

func TestFirstSignalStopsTheWorkerGracefully(t *testing.T) {
	t.Parallel()
	child := startChild(t, "")

	succeed(t, child.Process.Signal(syscall.SIGTERM))
	succeed(t, child.exit(t))
	awaitLengths(t, child.queue, flin.Lengths{})
}

func TestSecondSignalEndsTheProcess(t *testing.T) {
	t.Parallel()
	child := startChild(t, "hang")

	succeed(t, child.Process.Signal(os.Interrupt))
	child.output.await(t, "a second signal")
	succeed(t, child.Process.Signal(os.Interrupt))
	contain(t, child.exit(t), "exit status 130")
}

func TestIgnoreSignalsLeavesSignalsToTheApplication(t *testing.T) {
	t.Parallel()
	child := startChild(t, "hang", childIgnoreVariable+"=1")

	succeed(t, child.Process.Signal(syscall.SIGTERM))
	contain(t, child.exit(t), "signal: terminated")
}
