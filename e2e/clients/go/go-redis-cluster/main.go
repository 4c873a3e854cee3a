// Runs the steps of the cluster test with go-redis. ../../README.md describes the steps.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
)

var ctx = context.Background()

type client struct {
	cluster *redis.ClusterClient
	// The iterators of the current scan, one for each primary that has keys left.
	scans         []*redis.ScanIterator
	subscriptions []*redis.PubSub
	messages      chan string
}

func main() {
	clients := map[string]*client{}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		name, step := words[0], words[1]
		if step == "connect" {
			clients[name] = &client{messages: make(chan string, 10_000)}
		}

		if result, err := clients[name].run(step, words[2:]); err != nil {
			fmt.Println("error", strings.ReplaceAll(err.Error(), "\n", " "))
		} else {
			fmt.Println("ok", strings.Join(result, " "))
		}
	}
}

func (c *client) run(step string, words []string) ([]string, error) {
	switch step {
	case "connect":
		c.cluster = redis.NewClusterClient(&redis.ClusterOptions{
			Addrs:    strings.Split(words[0], ","),
			ReadOnly: words[1] == "replicas",
		})
		return nil, nil
	case "close":
		for _, subscription := range c.subscriptions {
			subscription.Close()
		}
		return nil, c.cluster.Close()
	case "set":
		_, err := each(words[1:], func(key string) (string, error) {
			return c.cluster.Set(ctx, key, words[0], 0).Result()
		})
		return nil, err
	case "get":
		return each(words, func(key string) (string, error) {
			return c.cluster.Get(ctx, key).Result()
		})
	case "scan":
		return nil, c.scan(words[0])
	case "next":
		count, err := strconv.Atoi(words[0])
		if err != nil {
			return nil, err
		}
		return c.next(count)
	case "count":
		size, err := c.cluster.DBSize(ctx).Result()
		return []string{fmt.Sprint(size)}, err
	case "script":
		sha, err := c.cluster.ScriptLoad(ctx, words[0]).Result()
		if err != nil {
			return nil, err
		}
		return each(words[1:], func(key string) (string, error) {
			return c.cluster.EvalSha(ctx, sha, []string{key}).Text()
		})
	case "subscribe":
		for _, channel := range words {
			c.subscribe(channel)
		}
		return nil, nil
	case "publish":
		_, err := each(words[1:], func(channel string) (string, error) {
			return "", c.cluster.SPublish(ctx, channel, words[0]).Err()
		})
		return nil, err
	case "received":
		var received []string
		for len(c.messages) > 0 {
			received = append(received, <-c.messages)
		}
		return received, nil
	}
	return nil, fmt.Errorf("unknown step %q", step)
}

func (c *client) scan(pattern string) error {
	var mutex sync.Mutex
	c.scans = nil
	return c.cluster.ForEachMaster(ctx, func(ctx context.Context, node *redis.Client) error {
		page := node.Scan(ctx, 0, pattern, 100)
		mutex.Lock()
		defer mutex.Unlock()
		c.scans = append(c.scans, page.Iterator())
		return page.Err()
	})
}

func (c *client) next(count int) ([]string, error) {
	var keys []string
	for len(keys) < count && len(c.scans) > 0 {
		scan := c.scans[0]
		if scan.Next(ctx) {
			keys = append(keys, scan.Val())
		} else if scan.Err() != nil {
			return nil, scan.Err()
		} else {
			c.scans = c.scans[1:]
		}
	}
	return keys, nil
}

// A subscription connects to a single node, so each channel needs its own.
func (c *client) subscribe(channel string) {
	subscription := c.cluster.SSubscribe(ctx, channel)
	c.subscriptions = append(c.subscriptions, subscription)
	go func() {
		for message := range subscription.Channel() {
			c.messages <- message.Channel + "=" + message.Payload
		}
	}()
}

// each calls send for one name after another, and stops at the first error.
func each(names []string, send func(string) (string, error)) ([]string, error) {
	var replies []string
	for _, name := range names {
		reply, err := send(name)
		if err != nil {
			return nil, err
		}
		replies = append(replies, reply)
	}
	return replies, nil
}
