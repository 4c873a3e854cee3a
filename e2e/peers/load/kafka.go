package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The number of distinct entry keys. Entries with the same key stay in order.
const keys = 1000

// The number of distinct payloads per publisher, so that a compressed batch does not just repeat
// one payload.
const payloadsMax = 1000

// Runs publishers that add entries to a topic, a configured number at a time, while a consumer
// group reads all entries. All in-sync replicas acknowledge each entry. Entries that are sent
// together are compressed together.
func topic(o options) (figures, error) {
	// Use a new name, to avoid waiting for an earlier run's consumers, which exited without leaving
	// their group.
	name := fmt.Sprintf("topic-%d", os.Getpid())
	if err := create(o, name); err != nil {
		return figures{}, err
	}
	var read atomic.Int64
	var joining sync.WaitGroup
	for range o.consumers {
		joining.Add(1)
		joined := sync.OnceFunc(joining.Done)
		consumer, err := kgo.NewClient(
			kgo.SeedBrokers(o.members...), kgo.ConsumerGroup(name), kgo.ConsumeTopics(name),
			kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { joined() }))
		if err != nil {
			return figures{}, err
		}
		go func() {
			for {
				read.Add(int64(consumer.PollFetches(context.Background()).NumRecords()))
			}
		}()
	}
	joining.Wait()
	compression := kgo.NoCompression()
	if o.together > 1 {
		compression = kgo.Lz4Compression()
	}
	var publishers []func() error
	for range o.connections {
		client, err := kgo.NewClient(
			kgo.SeedBrokers(o.members...), kgo.DefaultProduceTopic(name), kgo.ProducerLinger(0),
			kgo.ProducerBatchCompression(compression))
		if err != nil {
			return figures{}, err
		}
		payloads := make([][]byte, payloadsMax)
		for at := range payloads {
			payloads[at] = o.payload()
		}
		publishers = append(publishers, func() error {
			records := make([]*kgo.Record, o.together)
			for at := range records {
				key := fmt.Append(nil, rand.IntN(keys))
				records[at] = &kgo.Record{Key: key, Value: payloads[rand.IntN(len(payloads))]}
			}
			return client.ProduceSync(context.Background(), records...).FirstErr()
		})
	}
	found := measure(publishers, o.time)
	found.All.Answered *= o.together
	found.AnsweredBefore *= o.together
	found.All.PerSecond *= float64(o.together)
	published := int64(found.All.Answered + found.AnsweredBefore)
	for deadline := time.Now().Add(waitTimeout); read.Load() < published && time.Now().Before(deadline); {
		time.Sleep(pause)
	}
	found.Misses = int(max(published-read.Load(), 0))
	return found, nil
}

func create(o options, name string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(o.members...))
	if err != nil {
		return err
	}
	defer client.Close()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(pause) {
		_, err = kadm.NewClient(client).CreateTopic(context.Background(), int32(o.shards), 3, nil, name)
		if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
			return nil
		}
		// Brokers that have just started have not discovered each other yet.
		if time.Now().After(deadline) {
			return err
		}
	}
}
