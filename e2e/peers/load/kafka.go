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

// How many keys entries have: those of one key stay in order.
const keys = 1000

// How many payloads each publisher has, so that what is compressed together is not all the same.
const payloadsMax = 1000

// Has publishers add entries to a topic, so many at a time, each acknowledged by all replicas that are in step, while a group of
// consumers reads all of them. Those that go out together are compressed together.
func topic(o options) (figures, error) {
	// Nobody waits for the consumers of an earlier load, who went without a word.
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
		// Brokers that have just started do not know each other yet.
		if time.Now().After(deadline) {
			return err
		}
	}
}
