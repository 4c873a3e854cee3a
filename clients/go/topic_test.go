package flin_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"flin.io/flin"
)

func newTopic(t *testing.T, client *flin.Client, shards int, limits flin.Limits) (*flin.Topic, string) {
	name := newName(t, "T.DELETE")
	succeed(t, client.Topic(name).Create(t.Context(), shards, limits))
	return client.Topic(name), name
}

func numbered(number int) map[string]string {
	return map[string]string{"number": strconv.Itoa(number)}
}

func consume(t *testing.T, topic *flin.Topic, options flin.ConsumeOptions, handle func(context.Context, flin.Entry) error) *service {
	options.IgnoreSignals = true
	return start(t, func(ctx context.Context) error { return topic.ConsumeWithOptions(ctx, "readers", options, handle) })
}

// collect starts a consumer that passes its entries to a channel.
func collect(t *testing.T, topic *flin.Topic, options flin.ConsumeOptions) (*service, <-chan flin.Entry) {
	entries := make(chan flin.Entry, 10_000)
	return consume(t, topic, options, func(_ context.Context, entry flin.Entry) error {
		entries <- entry
		return nil
	}), entries
}

func TestConcurrentPublicationsShareAProducerAndSurviveALostReply(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	_, name := newTopic(t, client, 4, flin.Limits{})
	proxy.loseReply("T.MPUBLISH")

	var publishers sync.WaitGroup
	for number := range 1500 {
		publishers.Go(func() {
			if err := client.Topic(name).Publish(t.Context(), "", numbered(number)); err != nil {
				t.Error(err)
			}
		})
	}
	publishers.Wait()

	var total int64
	for shard := range 4 {
		length := client.Redis.XLen(t.Context(), fmt.Sprintf("%s[%d]", name, shard)).Val()
		equal(t, length > 0, true)
		total += length
	}
	equal(t, total, 1500)

	requests := proxy.seen("T.MPUBLISH")
	equal(t, len(requests) < 1500, true)
	equal(t, slices.ContainsFunc(requests, func(args []string) bool { return args[3] != requests[0][3] }), false)
}

func TestRejectedEntryDoesNotFailTheOthers(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	topic, _ := newTopic(t, client, 1, flin.Limits{})
	proxy.on("T.MPUBLISH", func(args []string, forward func() string) string {
		if slices.Contains(args, "bad") {
			return "-ERR invalid entry\r\n"
		}
		return forward()
	})

	err := topic.PublishMany(t.Context(), []flin.Entry{
		{Key: "a", Fields: numbered(0)},
		{Key: "bad", Fields: numbered(1)},
		{Key: "c", Fields: numbered(2)},
	})
	batch, _ := errors.AsType[*flin.BatchError[int]](err)
	equal(t, fmt.Sprint(batch.Failed), "map[1:ERR invalid entry]")

	_, entries := collect(t, topic, flin.ConsumeOptions{})
	equal(t, receive(t, entries).Key, "a")
	equal(t, receive(t, entries).Key, "c")
}

func TestProducerAndConsumerMayStartBeforeTheTopicExists(t *testing.T) {
	t.Parallel()
	client, log := connect(t, flin.Options{})
	topic := client.Topic(newName(t, "T.DELETE"))
	failWith(t, topic.Publish(t.Context(), "ada", numbered(0)), flin.ErrNoTopic)
	_, entries := collect(t, topic, flin.ConsumeOptions{})
	log.await(t, "waiting for the topic")

	succeed(t, topic.Create(t.Context(), 2, flin.Limits{}))
	succeed(t, topic.Publish(t.Context(), "ada", numbered(1)))
	equal(t, receive(t, entries).Fields["number"], "1")
	equal(t, strings.Count(log.String(), "waiting for the topic"), 1)
}

func TestCompactedTopicDeliversKeysAndTombstones(t *testing.T) {
	t.Parallel()
	client, _ := connect(t, flin.Options{})
	topic, _ := newTopic(t, client, 1, flin.Limits{Compact: true, MaxBytes: 1 << 20})
	succeed(t, topic.Publish(t.Context(), "silver", numbered(1)))
	succeed(t, topic.Publish(t.Context(), "gold", numbered(2)))
	succeed(t, topic.DeleteKey(t.Context(), "silver"))

	_, entries := collect(t, topic, flin.ConsumeOptions{})
	for _, want := range []string{"gold map[number:2] false", "silver map[] true"} {
		entry := receive(t, entries)
		equal(t, fmt.Sprintf("%s %v %t", entry.Key, entry.Fields, entry.Deleted), want)
	}
}

func TestGroupStartsAtTheLatestEntryAndResumesAtItsCommit(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	topic, _ := newTopic(t, client, 1, flin.Limits{})
	succeed(t, topic.Publish(t.Context(), "", numbered(0)))

	first, entries := collect(t, topic, flin.ConsumeOptions{Start: flin.Latest})
	eventually(t, "the consumer has joined", func() bool { return len(proxy.seen("T.FETCH")) > 0 })
	succeed(t, topic.Publish(t.Context(), "", numbered(1)))
	equal(t, receive(t, entries).Fields["number"], "1")
	first.stop(t)

	succeed(t, topic.Publish(t.Context(), "", numbered(2)))
	_, entries = collect(t, topic, flin.ConsumeOptions{Start: flin.Latest})
	equal(t, receive(t, entries).Fields["number"], "2")
}

func TestConsumerStopsWhenItsTopicIsRecreated(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	topic, name := newTopic(t, client, 1, flin.Limits{})
	result := make(chan error, 1)
	go func() {
		options := flin.ConsumeOptions{IgnoreSignals: true}
		result <- topic.ConsumeWithOptions(t.Context(), "readers", options, func(context.Context, flin.Entry) error {
			return nil
		})
	}()

	// The fetch must have reached the node before the deletion.
	eventually(t, "the consumer has joined", func() bool { return len(proxy.seen("T.FETCH")) > 0 })
	time.Sleep(300 * time.Millisecond)
	succeed(t, client.Redis.Do(t.Context(), "T.DELETE", name).Err())
	succeed(t, topic.Create(t.Context(), 1, flin.Limits{}))
	failWith(t, receive(t, result), flin.ErrNoTopic)
}

func TestFailedEntryIsRetriedBeforeTheNext(t *testing.T) {
	t.Parallel()
	client, log := connect(t, flin.Options{})
	topic, _ := newTopic(t, client, 1, flin.Limits{})
	succeed(t, topic.PublishMany(t.Context(), []flin.Entry{{Fields: numbered(0)}, {Fields: numbered(1)}}))

	var failed atomic.Bool
	numbers := make(chan string, 10)
	consume(t, topic, flin.ConsumeOptions{}, func(_ context.Context, entry flin.Entry) error {
		numbers <- entry.Fields["number"]
		if !failed.Swap(true) {
			panic("not yet")
		}
		return nil
	})
	equal(t, receive(t, numbers)+receive(t, numbers)+receive(t, numbers), "001")
	contain(t, log, "topic_test.go:")
}

func TestPermanentErrorSkipsAnEntryAndRetryAfterDelaysIt(t *testing.T) {
	t.Parallel()
	client, log := connect(t, flin.Options{})
	topic, _ := newTopic(t, client, 1, flin.Limits{})
	succeed(t, topic.PublishMany(t.Context(), []flin.Entry{{Fields: numbered(0)}, {Fields: numbered(1)}}))

	numbers := make(chan string, 100)
	consumer := consume(t, topic, flin.ConsumeOptions{}, func(_ context.Context, entry flin.Entry) error {
		numbers <- entry.Fields["number"]
		if entry.Fields["number"] == "0" {
			return flin.Permanent(errors.New("not an order"))
		}
		return flin.RetryAfter(0)
	})
	equal(t, receive(t, numbers)+receive(t, numbers)+receive(t, numbers), "011")
	consumer.stop(t)
	contain(t, log, `level=ERROR msg="flin: an entry has failed, and is skipped"`)
	equal(t, strings.Contains(log.String(), "will be retried"), false)
}

func TestLatestIncludesAllEntriesOfATopicThatTheConsumerWaitedFor(t *testing.T) {
	t.Parallel()
	client, log := connect(t, flin.Options{})
	topic := client.Topic(newName(t, "T.DELETE"))

	_, entries := collect(t, topic, flin.ConsumeOptions{Start: flin.Latest})
	log.await(t, "waiting for the topic")
	succeed(t, topic.Create(t.Context(), 1, flin.Limits{}))
	succeed(t, topic.Publish(t.Context(), "", numbered(0)))
	equal(t, receive(t, entries).Fields["number"], "0")
}

// This test does not run in parallel, because its load could make the leases of other tests expire.
func TestConsumerReadsMoreShardsThanThePoolHasConnections(t *testing.T) {
	client, _ := connect(t, flin.Options{PoolSize: 1})
	topic, _ := newTopic(t, client, 256, flin.Limits{})
	succeed(t, topic.PublishMany(t.Context(), slices.Repeat([]flin.Entry{{Fields: numbered(0)}}, 256)))

	_, entries := collect(t, topic, flin.ConsumeOptions{})
	received := map[string]bool{}
	for len(received) < 256 {
		entry := receive(t, entries)
		received[entry.Stream+entry.ID] = true
	}
}

func TestStoppingConsumerHandsOverIdleShardsWhileItFinishesAnEntry(t *testing.T) {
	t.Parallel()
	client, _ := connect(t, flin.Options{})
	topic, name := newTopic(t, client, 4, flin.Limits{})
	succeed(t, topic.Publish(t.Context(), "slow", numbered(0)))

	busy := make(chan flin.Entry, 1)
	finish, release := context.WithCancel(t.Context())
	defer release()
	leaving := consume(t, topic, flin.ConsumeOptions{}, func(ctx context.Context, entry flin.Entry) error {
		busy <- entry
		<-flin.Stopping(ctx)
		<-finish.Done()
		return nil
	})
	slow := receive(t, busy)
	leaving.cancel()

	for shard := range 4 {
		succeed(t, client.Redis.Do(t.Context(), "XADD", fmt.Sprintf("%s[%d]", name, shard), "*", "number", 1).Err())
	}
	_, entries := collect(t, topic, flin.ConsumeOptions{})
	for range 3 {
		equal(t, receive(t, entries).Stream != slow.Stream, true)
	}

	release()
	leaving.stop(t)
	equal(t, receive(t, entries).Fields["number"], "1")
}

func TestConsumerThatIsCutOffStopsHandlingEntries(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, log := proxy.connect()
	topic, name := newTopic(t, client, 1, flin.Limits{})
	succeed(t, topic.PublishMany(t.Context(), []flin.Entry{{Fields: numbered(0)}, {Fields: numbered(1)}}))

	handled := make(chan string, 10)
	finish, release := context.WithCancel(t.Context())
	defer release()
	cutOff := consume(t, topic, flin.ConsumeOptions{Session: 2 * time.Second}, func(_ context.Context, entry flin.Entry) error {
		handled <- entry.ID
		<-finish.Done()
		return nil
	})
	receive(t, handled)
	proxy.frozen.Store(true)

	direct, _ := connect(t, flin.Options{})
	_, entries := collect(t, direct.Topic(name), flin.ConsumeOptions{})
	receive(t, entries)
	release()

	proxy.frozen.Store(false)
	log.await(t, "a shard was lost")
	equal(t, len(handled), 0)

	proxy.frozen.Store(true)
	cutOff.stop(t)
}
