// Tests Asynq: tasks with results, delays, retries, priorities, a scheduler and uniqueness.
// ../README.md describes how to run the program.
package main

import (
	"context"
	"errors"
	"os"
	"strconv"
	"time"

	"github.com/hibiken/asynq"
)

var (
	server    = asynq.RedisClientOpt{Addr: "127.0.0.1:" + os.Getenv("REDIS_PORT"), ReadTimeout: timeout}
	client    = asynq.NewClient(server)
	inspector = asynq.NewInspector(server)
)

func main() {
	serve(map[string]int{"default": 1, "ticks": 1}, echo)
	check("steady work", steadyWork)
	check("delays", delays)
	check("retries", retries)
	check("priorities", priorities)
	check("repeated jobs", repeatedJobs)
	check("uniqueness", uniqueness)
}

func serve(queues map[string]int, handler asynq.HandlerFunc) {
	config := asynq.Config{
		Concurrency:              1,
		Queues:                   queues,
		StrictPriority:           true,
		TaskCheckInterval:        pause,
		DelayedTaskCheckInterval: 5 * pause,
		RetryDelayFunc:           func(int, error, *asynq.Task) time.Duration { return pause },
	}
	expect(asynq.NewServer(server, config).Start(handler), nil)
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
	until("task "+id+" is "+state.String(), func() bool {
		info = must(inspector.GetTaskInfo("default", id))
		return info.State == state
	})
	return info
}

func steadyWork() {
	count := keepWorking(func(n int) error {
		id := strconv.Itoa(n)
		_, err := client.Enqueue(newTask("echo", id), asynq.TaskID(id))
		if errors.Is(err, asynq.ErrTaskIDConflict) {
			return nil
		}
		return err
	})
	for n := range count {
		id := strconv.Itoa(n)
		expect(string(awaitState(id, asynq.TaskStateCompleted).Result), id)
	}
}

func delays() {
	tomorrow := must(client.Enqueue(newTask("echo", "tomorrow"), asynq.ProcessIn(24*time.Hour)))
	soon := must(client.Enqueue(newTask("echo", "soon"), asynq.ProcessIn(time.Second)))
	completed := awaitState(soon.ID, asynq.TaskStateCompleted).CompletedAt
	expect(completed.Unix() >= soon.NextProcessAt.Unix(), true)
	expect(must(inspector.RunAllScheduledTasks("default")), 1)
	awaitState(tomorrow.ID, asynq.TaskStateCompleted)
}

func retries() {
	recovers := must(client.Enqueue(newTask("flaky", "recovers"), asynq.MaxRetry(5)))
	fails := must(client.Enqueue(newTask("flaky", "fails"), asynq.MaxRetry(1)))
	expect(awaitState(recovers.ID, asynq.TaskStateCompleted).Retried, 2)
	expect(awaitState(fails.ID, asynq.TaskStateArchived).LastErr, "not yet")
}

func priorities() {
	for _, queue := range []string{"low", "high", "middle"} {
		must(client.Enqueue(newTask("echo", queue), asynq.Queue(queue)))
	}
	order := make(chan string, 3)
	serve(map[string]int{"high": 3, "middle": 2, "low": 1}, func(_ context.Context, task *asynq.Task) error {
		order <- string(task.Payload())
		return nil
	})
	until("all tasks have run", func() bool { return len(order) == 3 })
	expect([]string{<-order, <-order, <-order}, []string{"high", "middle", "low"})
}

func repeatedJobs() {
	scheduler := asynq.NewScheduler(server, nil)
	must(scheduler.Register("@every 1s", newTask("echo", "tick"), asynq.Queue("ticks")))
	expect(scheduler.Start(), nil)
	defer scheduler.Shutdown()
	until("the task has run twice", func() bool {
		completed, err := inspector.ListCompletedTasks("ticks")
		return err == nil && len(completed) >= 2
	})
}

func uniqueness() {
	options := []asynq.Option{asynq.Queue("unserved"), asynq.Unique(time.Hour)}
	must(client.Enqueue(newTask("echo", "once"), options...))
	_, err := client.Enqueue(newTask("echo", "once"), options...)
	expect(errors.Is(err, asynq.ErrDuplicateTask), true)
	expect(must(inspector.GetQueueInfo("unserved")).Pending, 1)
}
