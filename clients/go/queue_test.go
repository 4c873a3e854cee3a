package flin_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"flin.io/flin"
)

func newQueue(t *testing.T) (*flin.Queue, *logBuffer) {
	client, log := connect(t, flin.Options{})
	return client.Queue(newName(t, "Q.DELETE")), log
}

func push(t *testing.T, queue *flin.Queue, messages ...flin.Message) {
	t.Helper()
	for _, message := range messages {
		succeed(t, errorOf(queue.Push(t.Context(), message)))
	}
}

func awaitLengths(t *testing.T, queue *flin.Queue, want flin.Lengths) {
	t.Helper()
	eventually(t, fmt.Sprintf("the lengths are %+v", want), func() bool {
		lengths, err := queue.Lengths(t.Context())
		succeed(t, err)
		return lengths == want
	})
}

func TestPushesWithLostRepliesAddEachMessageOnce(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	queue := client.Queue(newName(t, "Q.DELETE"))

	proxy.loseReply("Q.PUSH")
	push(t, queue, flin.Message{Delay: -time.Second})
	proxy.loseReply("Q.ADD")
	results, err := queue.PushMany(t.Context(), []flin.Message{{}, {ID: "a", Unique: true}})
	succeed(t, err)

	equal(t, results[1].Outcome, flin.Added)
	equal(t, len(proxy.seen("Q.PUSH"))+len(proxy.seen("Q.ADD")) >= 4, true)
	awaitLengths(t, queue, flin.Lengths{Ready: 3})
}

func TestRemoveWithALostReplyDoesNotClaimThatNothingWasRemoved(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	queue := client.Queue(newName(t, "Q.DELETE"))
	number, err := queue.Push(t.Context(), flin.Message{})
	succeed(t, err)

	proxy.loseReply("Q.REMOVE")
	failWith(t, errorOf(queue.Remove(t.Context(), number)), flin.ErrUnknownOutcome)
	awaitLengths(t, queue, flin.Lengths{})
}

func TestMessageIsFoundReplacedAndCanceledByItsID(t *testing.T) {
	t.Parallel()
	queue, _ := newQueue(t)
	add := func(message flin.Message, want flin.Outcome) int64 {
		result, err := queue.Add(t.Context(), message)
		succeed(t, err)
		equal(t, result.Outcome, want)
		return result.Number
	}

	first := add(flin.Message{ID: "a", Unique: true}, flin.Added)
	equal(t, add(flin.Message{ID: "a", Unique: true}, flin.Duplicate), first)
	headers := map[string]string{"by": "ada"}
	second := add(flin.Message{ID: "a", Replace: true, Payload: []byte("new"), Headers: headers, Priority: 3, Delay: time.Hour}, flin.Replaced)

	info, err := queue.Find(t.Context(), "a")
	succeed(t, err)
	equal(t, info.Number, second)
	equal(t, fmt.Sprintf("%s %s %v %d", info.State, info.Payload, info.Headers, info.Priority), "delayed new map[by:ada] 3")
	equal(t, info.Until.After(time.Now()), true)

	for _, want := range []bool{true, false} {
		existed, err := queue.Cancel(t.Context(), "a")
		succeed(t, err)
		equal(t, existed, want)
	}
	failWith(t, errorOf(queue.Find(t.Context(), "a")), flin.ErrNotFound)

	removed, err := queue.Remove(t.Context(), add(flin.Message{ID: "a"}, flin.Added))
	succeed(t, err)
	equal(t, removed, true)
}

func TestPushManySaysWhichMessagesDidNotFit(t *testing.T) {
	t.Parallel()
	queue, _ := newQueue(t)
	succeed(t, queue.Configure(t.Context(), flin.SettingsUpdate{MaxLength: new(1200)}))
	messages := make([]flin.Message, 2100)
	for index := range messages {
		messages[index].Payload = []byte(strconv.Itoa(index))
	}

	results, err := queue.PushMany(t.Context(), messages)
	batch, ok := errors.AsType[*flin.BatchError[int]](err)
	equal(t, ok, true)
	equal(t, len(batch.Failed), 900)
	equal(t, results[1199].Outcome, flin.Added)
	failWith(t, batch.Failed[1200], flin.ErrQueueFull)
	contain(t, batch.Failed[2000], "not sent")
	failWith(t, errorOf(queue.Push(t.Context(), flin.Message{})), flin.ErrQueueFull)
}

func TestEverySettingIsStoredAndReadBack(t *testing.T) {
	t.Parallel()
	queue, _ := newQueue(t)
	want := flin.Settings{
		MaxDeliveries: 3, RetryDelay: 2 * time.Second, RetryDelayMax: 3 * time.Second, Visibility: 4 * time.Second,
		Timeout: 5 * time.Second, Retention: time.Hour, DeadRetention: 2 * time.Hour, Deduplication: 3 * time.Hour,
		MaxLength: 10, DropOldest: true, MaxLeased: 4, Shards: 2, Paused: true,
		Schedule: "0 0 1 1 *", SchedulePayload: []byte("\xff"),
	}
	succeed(t, queue.Configure(t.Context(), flin.SettingsUpdate{
		MaxDeliveries: &want.MaxDeliveries, RetryDelay: &want.RetryDelay, RetryDelayMax: &want.RetryDelayMax,
		Visibility: &want.Visibility, Timeout: &want.Timeout, Retention: &want.Retention,
		DeadRetention: &want.DeadRetention, Deduplication: &want.Deduplication, MaxLength: &want.MaxLength,
		DropOldest: &want.DropOldest, MaxLeased: &want.MaxLeased, Shards: &want.Shards, Paused: &want.Paused,
		Schedule: &want.Schedule, SchedulePayload: want.SchedulePayload,
	}))

	got, err := queue.Settings(t.Context())
	succeed(t, err)
	equal(t, fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want))
	contain(t, queue.Configure(t.Context(), flin.SettingsUpdate{Schedule: new("often")}), "ERR")
}

func TestPausedQueueDeliversAfterResume(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	queue := client.Queue(newName(t, "Q.DELETE"))
	succeed(t, queue.Pause(t.Context()))
	push(t, queue, flin.Message{})

	work(t, queue, flin.WorkOptions{}, func(context.Context, flin.Job) error { return nil })
	eventually(t, "a take has returned", func() bool { return len(proxy.seen("Q.TAKE")) > 1 })
	awaitLengths(t, queue, flin.Lengths{Ready: 1})

	succeed(t, queue.Resume(t.Context()))
	awaitLengths(t, queue, flin.Lengths{})
}
