// One process in the conformance tests. xtask/src/workers/program.rs specifies its behavior.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"flin.io/flin"
)

var (
	options = map[string]string{}
	queue   *flin.Queue
	topic   *flin.Topic
)

var lostReasons = map[error]string{
	flin.ErrTimeLimit: "timeout",
	flin.ErrLeaseLost: "lease",
	flin.ErrShutdown:  "shutdown",
}

func main() {
	for _, argument := range os.Args[4:] {
		name, value, _ := strings.Cut(argument, "=")
		options[name] = value
	}

	client := must(flin.NewWithOptions(flin.Options{
		Seeds:   []string{os.Getenv("FLIN_URL")},
		Timeout: milliseconds(options["call_timeout_ms"]),
	}))
	defer client.Close()
	queue = client.Queue(os.Args[2])
	topic = client.Topic(os.Args[2] + "-events")

	roles := map[string]func(context.Context){
		"work":    work,
		"consume": consume,
		"produce": produce,
		"publish": publish,
		"compact": compact,
		"manage":  manage,
	}
	roles[os.Args[1]](context.Background())
}

func work(ctx context.Context) {
	check(queue.Work(ctx, flin.WorkOptions{
		Concurrency:     integer(options["concurrency"]),
		Lease:           milliseconds(options["lease_ms"]),
		Timeout:         milliseconds(options["timeout_ms"]),
		ShutdownTimeout: milliseconds(options["shutdown_timeout_ms"]),
		IgnoreSignals:   options["signals"] == "off",
	}, run))
}

func run(ctx context.Context, job flin.Job) error {
	action, argument, _ := strings.Cut(job.Headers["do"], " ")
	note("start", string(job.Payload), job.ID)

	switch {
	case action == "sleep" || action == "block":
		time.Sleep(milliseconds(argument))
	case action == "fail" && int(job.Deliveries) <= integer(argument):
		return errors.New("not this time")
	case action == "postpone" && int(job.Deliveries) <= integer(argument):
		return flin.RetryAfter(200 * time.Millisecond)
	case action == "reject":
		return flin.Permanent(errors.New(argument))
	case action == "need" && !exists(argument):
		return os.ErrNotExist
	case action == "wait":
		if err := wait(ctx, argument); err != nil {
			return err
		}
	}

	note("done", string(job.Payload), job.ID)
	return nil
}

func wait(ctx context.Context, gate string) error {
	stopping := flin.Stopping(ctx)
	for !exists(gate) {
		select {
		case <-ctx.Done():
			note("lost", lostReasons[context.Cause(ctx)])
			return ctx.Err()
		case <-stopping:
			note("stopping")
			stopping = nil
		case <-time.After(20 * time.Millisecond):
		}
	}
	return nil
}

func consume(ctx context.Context) {
	check(topic.Consume(ctx, "readers", func(_ context.Context, entry flin.Entry) error {
		if entry.Deleted {
			note("deleted", entry.Key)
			return nil
		}

		note("entry", cmp.Or(entry.Key, "-"), entry.Fields["number"])
		for gate := entry.Fields["wait"]; gate != "" && !exists(gate); {
			time.Sleep(20 * time.Millisecond)
		}
		return nil
	}))
}

func produce(ctx context.Context) {
	number := 0
	for ; number < integer(options["count"]) || !exists(options["until"]); number++ {
		group := strconv.Itoa(number % 10)
		headers := map[string]string{"do": "sleep 20"}
		if number%97 == 7 {
			headers["do"] = "fail 1"
		}

		must(queue.Push(ctx, flin.Message{Payload: []byte(strconv.Itoa(number)), Group: group, Headers: headers}))
		check(topic.Publish(ctx, group, fields(number)))
		time.Sleep(milliseconds(options["pause_ms"]))
	}
	note("produced", number)
}

func publish(ctx context.Context) {
	var publications sync.WaitGroup
	for number := range integer(options["count"]) {
		publications.Go(func() { check(topic.Publish(ctx, "", fields(number))) })
	}
	publications.Wait()
}

func compact(ctx context.Context) {
	check(topic.Create(ctx, 1, flin.Limits{Compact: true}))
	check(topic.PublishMany(ctx, []flin.Entry{{Key: "gold", Fields: fields(70)}, {Key: "silver", Fields: fields(1)}}))
	check(topic.Publish(ctx, "gold", fields(71)))
	check(topic.DeleteKey(ctx, "silver"))
}

func manage(ctx context.Context) {
	add := func(payload string, message flin.Message) flin.PushResult {
		message.Payload = []byte(payload)
		return must(queue.Add(ctx, message))
	}
	flags := map[bool]int{true: 1}

	note("add", add("first", flin.Message{ID: "ada", Unique: true}).Outcome)
	note("add", add("second", flin.Message{ID: "ada", Unique: true}).Outcome)
	note("add", add("third", flin.Message{ID: "ada", Replace: true, Delay: time.Hour}).Outcome)
	found := must(queue.Find(ctx, "ada"))
	note("find", found.State, string(found.Payload))
	note("cancel", flags[must(queue.Cancel(ctx, "ada"))])
	note("cancel", flags[must(queue.Cancel(ctx, "ada"))])
	if _, err := queue.Find(ctx, "ada"); errors.Is(err, flin.ErrNotFound) {
		note("find", "nothing")
	}

	note("remove", flags[must(queue.Remove(ctx, add("fourth", flin.Message{ID: "eve"}).Number))])
	note("add", add("fifth", flin.Message{ID: "eve"}).Outcome)

	messages := make([]flin.Message, 1500)
	for number := range messages {
		messages[number] = flin.Message{Payload: []byte("many"), ID: strconv.Itoa(number % 1200)}
	}
	results := must(queue.PushMany(ctx, messages))
	outcomes := map[flin.Outcome]int{}
	for _, result := range results {
		outcomes[result.Outcome]++
	}
	note("many", len(results), outcomes[flin.Added])
	check(queue.Pause(ctx))
	note("ready", must(queue.Lengths(ctx)).Ready)
}

func note(words ...any) {
	fmt.Println(append([]any{time.Now().UnixMilli(), os.Args[3]}, words...)...)
}

func fields(number int) map[string]string {
	return map[string]string{"number": strconv.Itoa(number)}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// integer parses a number. An absent option is 0, which selects the package's default.
func integer(text string) int {
	return must(strconv.Atoi(cmp.Or(text, "0")))
}

func milliseconds(text string) time.Duration {
	return time.Duration(integer(text)) * time.Millisecond
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
