// Tests Asynq: tasks with results, delays, retries, priorities, a scheduler and uniqueness.
// ../../README.md describes how to run the program.
package main

import (
	"context"
	"errors"
	"os"
	"strconv"
	"time"

	"github.com/hibiken/asynq"

	"flin.io/frameworks/harness"
)

var (
	server    = asynq.RedisClientOpt{Addr: "127.0.0.1:" + os.Getenv("REDIS_PORT"), ReadTimeout: harness.Timeout}
	client    = asynq.NewClient(server)
	inspector = asynq.NewInspector(server)
)

func main() {
	serve(map[string]int{"default": 1, "ticks": 1}, echo)
	harness.Check("steady work", steadyWork)
	harness.Check("delays", delays)
	harness.Check("retries", retries)
	harness.Check("priorities", priorities)
	harness.Check("repeated jobs", repeatedJobs)
	harness.Check("uniqueness", uniqueness)
}

func serve(queues map[string]int, handler asynq.HandlerFunc) {
	config := asynq.Config{
		Concurrency:              1,
		Queues:                   queues,
		StrictPriority:           true,
		TaskCheckInterval:        harness.Pause,
		DelayedTaskCheckInterval: 5 * harness.Pause,
		RetryDelayFunc:           func(int, error, *asynq.Task) time.Duration { return harness.Pause },
	}
	harness.Expect(asynq.NewServer(server, config).Start(handler), nil)
}

// echo stores the payload as the task's result. A flaky task fails twice first.
func echo(ctx context.Context, task *asynq.Task) error {
	if retried, _ := asynq.GetRetryCount(ctx); task.Type() == "flaky" && retried < 2 {
		return errors.New("not yet")
	}
	_, err := task.ResultWriter().Write(task.Payload())
	return err
}

func newTask(kind, payload string) *asynq.Task {
	return asynq.NewTask(kind, []byte(payload), asynq.Retention(time.Hour))
}

func awaitState(id string, state asynq.TaskState) (info *asynq.TaskInfo) {
	harness.Until("task "+id+" is "+state.String(), func() bool {
		info = harness.Must(inspector.GetTaskInfo("default", id))
		return info.State == state
	})
	return info
}

func steadyWork() {
	count := harness.KeepWorking(func(n int) error {
		id := strconv.Itoa(n)
		_, err := client.Enqueue(newTask("echo", id), asynq.TaskID(id))
		return err
	})
	for n := range count {
		id := strconv.Itoa(n)
		harness.Expect(string(awaitState(id, asynq.TaskStateCompleted).Result), id)
	}
}

func delays() {
	tomorrow := harness.Must(client.Enqueue(newTask("echo", "tomorrow"), asynq.ProcessIn(24*time.Hour)))
	soon := harness.Must(client.Enqueue(newTask("echo", "soon"), asynq.ProcessIn(time.Second)))
	completed := awaitState(soon.ID, asynq.TaskStateCompleted).CompletedAt
	harness.Expect(completed.Unix() >= soon.NextProcessAt.Unix(), true)
	harness.Expect(harness.Must(inspector.RunAllScheduledTasks("default")), 1)
	awaitState(tomorrow.ID, asynq.TaskStateCompleted)
}

func retries() {
	recovers := harness.Must(client.Enqueue(newTask("flaky", "recovers"), asynq.MaxRetry(5)))
	fails := harness.Must(client.Enqueue(newTask("flaky", "fails"), asynq.MaxRetry(1)))
	harness.Expect(awaitState(recovers.ID, asynq.TaskStateCompleted).Retried, 2)
	harness.Expect(awaitState(fails.ID, asynq.TaskStateArchived).LastErr, "not yet")
}

func priorities() {
	for _, queue := range []string{"low", "high", "middle"} {
		harness.Must(client.Enqueue(newTask("echo", queue), asynq.Queue(queue)))
	}
	order := make(chan string, 3)
	serve(map[string]int{"high": 3, "middle": 2, "low": 1}, func(_ context.Context, task *asynq.Task) error {
		order <- string(task.Payload())
		return nil
	})
	harness.Until("all tasks have run", func() bool { return len(order) == 3 })
	harness.Expect([]string{<-order, <-order, <-order}, []string{"high", "middle", "low"})
}

func repeatedJobs() {
	scheduler := asynq.NewScheduler(server, nil)
	harness.Must(scheduler.Register("@every 1s", newTask("echo", "tick"), asynq.Queue("ticks")))
	harness.Expect(scheduler.Start(), nil)
	defer scheduler.Shutdown()
	harness.Until("the task has run twice", func() bool {
		completed, err := inspector.ListCompletedTasks("ticks")
		return err == nil && len(completed) >= 2
	})
}

func uniqueness() {
	options := []asynq.Option{asynq.Queue("unserved"), asynq.Unique(time.Hour)}
	harness.Must(client.Enqueue(newTask("echo", "once"), options...))
	_, err := client.Enqueue(newTask("echo", "once"), options...)
	harness.Expect(errors.Is(err, asynq.ErrDuplicateTask), true)
	harness.Expect(harness.Must(inspector.GetQueueInfo("unserved")).Pending, 1)
}
