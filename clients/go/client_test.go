package flin_test

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"flin.io/flin"
	"github.com/redis/go-redis/v9"
)

func TestSeedsAreAddressesOrURLs(t *testing.T) {
	t.Parallel()
	for seed, want := range map[string]string{
		"localhost:6380":                          "localhost:6380 ",
		"[::1]:6380, b:6380":                      "[::1]:6380 ",
		"redis://:a,b@one:6380,two:6380/2":        "one:6380 a,b",
		"rediss://:p@one:1,rediss://:p@two:2":     "one:1 p",
		"redis://:p%40@one:6380?client_name=a,@b": "one:6380 p@",
	} {
		client, _ := connect(t, flin.Options{Seeds: []string{seed}})
		options := client.Redis.(*redis.Client).Options()
		equal(t, options.Addr+" "+options.Password, want)
	}
}

func TestInvalidSeedsAreRejectedWithoutShowingThePassword(t *testing.T) {
	t.Parallel()
	for _, seeds := range [][]string{
		{}, {""}, {"localhost"}, {"localhost:port"}, {"a:1,"}, {"user:secret@a:1"},
		{"http://:secret@a:1"}, {"redis://:secret@a:1,"}, {"redis://:secret%@a:1"}, {"redis://:secret/@a:1"},
		{"redis://:secret@a:1", "b:1"},
	} {
		_, err := flin.New(seeds...)
		if err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got the error %v", seeds, err)
		}
	}
}

func TestKeysAreSetReadAndDeleted(t *testing.T) {
	t.Parallel()
	client, _ := connect(t, flin.Options{})
	key := newName(t, "DEL")
	failWith(t, errorOf(client.Get(t.Context(), key)), flin.ErrNotFound)

	for _, value := range []string{"", "\x00\xff"} {
		succeed(t, client.Set(t.Context(), key, []byte(value), time.Hour))
		got, err := client.Get(t.Context(), key)
		succeed(t, err)
		equal(t, string(got), value)
	}
	equal(t, client.Redis.TTL(t.Context(), key).Val() > time.Minute, true)

	for _, want := range []bool{true, false} {
		existed, err := client.Delete(t.Context(), key)
		succeed(t, err)
		equal(t, existed, want)
	}
}

func TestBatchesSpanSlotsWithEveryKindOfClient(t *testing.T) {
	t.Parallel()
	routed, _ := connect(t, flin.Options{})
	options, err := redis.ParseURL(clusterURL)
	succeed(t, err)
	options.Protocol = 2
	slots, err := routed.Redis.ClusterSlots(t.Context()).Result()
	succeed(t, err)
	cluster := &redis.ClusterOptions{Addrs: []string{slots[0].Nodes[0].Addr}, Username: options.Username, Password: options.Password}

	for _, client := range []*flin.Client{routed, {Redis: redis.NewClient(options)}, {Redis: redis.NewClusterClient(cluster)}} {
		prefix := newName(t, "DEL")
		values := map[string][]byte{}
		keys := []string{prefix + "/missing"}
		for number := range 1100 {
			key := fmt.Sprintf("%s/{%d}%d", prefix, number%50, number)
			values[key] = []byte(key)
			keys = append(keys, key)
		}

		for _, ttl := range []time.Duration{0, time.Hour} {
			succeed(t, client.SetMany(t.Context(), values, ttl))
			equal(t, client.Redis.TTL(t.Context(), keys[1]).Val() > 0, ttl > 0)
		}
		got, err := client.GetMany(t.Context(), keys...)
		succeed(t, err)
		equal(t, fmt.Sprint(got), fmt.Sprint(values))

		deleted, err := client.DeleteMany(t.Context(), keys...)
		succeed(t, err)
		equal(t, deleted, 1100)

		queue := client.Queue(newName(t, "Q.DELETE"))
		push(t, queue, flin.Message{})
		awaitLengths(t, queue, flin.Lengths{Ready: 1})
		succeed(t, client.Close())
	}
}

func TestBatchErrorNamesTheKeysThatFailed(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	good := newName(t, "DEL") + "{a}"
	bad := newName(t, "DEL") + "{b}"
	proxy.on("MSETEX", func(args []string, forward func() string) string {
		if args[2] == bad {
			return "-OOM the disk is full\r\n"
		}
		return forward()
	})

	err := client.SetMany(t.Context(), map[string][]byte{good: nil, bad: nil}, time.Minute)
	batch, _ := errors.AsType[*flin.BatchError[string]](err)
	equal(t, fmt.Sprint(batch.Failed), fmt.Sprintf("map[%s:OOM the disk is full]", bad))
	succeed(t, errorOf(client.Get(t.Context(), good)))
}

func TestInvalidArgumentsAreRejectedBeforeAnythingIsSent(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	ctx := t.Context()
	queue := client.Queue("unused")
	topic := client.Topic("unused")
	huge := make([]byte, 16<<20+1)
	fields := map[string]string{"a": "b"}

	for index, err := range []error{
		client.Set(ctx, "unused", nil, -time.Second),
		client.Set(ctx, "unused", huge, 0),
		client.SetMany(ctx, map[string][]byte{"a": nil, "b": huge}, 0),
		errorOf(queue.Push(ctx, flin.Message{Unique: true})),
		errorOf(queue.Push(ctx, flin.Message{Priority: 10})),
		errorOf(queue.Push(ctx, flin.Message{TTL: -1})),
		errorOf(queue.PushMany(ctx, []flin.Message{{}, {Payload: huge}})),
		errorOf(queue.Find(ctx, "")),
		errorOf(queue.Cancel(ctx, "")),
		queue.Configure(ctx, flin.SettingsUpdate{MaxLeased: new(-1)}),
		queue.Work(ctx, flin.WorkOptions{}, nil),
		queue.Work(ctx, flin.WorkOptions{Lease: time.Millisecond}, func(context.Context, flin.Job) error { return nil }),
		topic.Create(ctx, 0, flin.Limits{}),
		topic.Publish(ctx, "key", nil),
		topic.DeleteKey(ctx, ""),
		topic.PublishMany(ctx, []flin.Entry{{Fields: fields}, {}}),
		topic.ConsumeWithOptions(ctx, "g", flin.ConsumeOptions{Start: "now"}, func(context.Context, flin.Entry) error { return nil }),
	} {
		if err == nil {
			t.Errorf("call %d succeeded", index)
		}
	}
	equal(t, len(proxy.seen("HELLO")), 0)
}

func TestWriteWithALostReplyIsNotRetried(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	own, _ := proxy.connect()
	key := newName(t, "DEL")

	for index, client := range []*flin.Client{own, {Redis: own.Redis}} {
		proxy.loseReply("SET")
		failWith(t, client.Set(t.Context(), key, []byte("once"), 0), flin.ErrUnknownOutcome)
		equal(t, len(proxy.seen("SET")), index+1)

		proxy.loseReply("GET")
		value, err := client.Get(t.Context(), key)
		succeed(t, err)
		equal(t, string(value), "once")

		proxy.loseReply("DEL")
		failWith(t, errorOf(client.Delete(t.Context(), key)), flin.ErrUnknownOutcome)
	}
}

func TestWriteThatWasNotExecutedIsRetried(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	proxy.loseReply("HELLO")
	proxy.on("SET", func(_ []string, forward func() string) string {
		if len(proxy.seen("SET")) == 1 {
			return "-TRYAGAIN no leader\r\n"
		}
		return forward()
	})

	succeed(t, client.Set(t.Context(), newName(t, "DEL"), nil, 0))
	equal(t, len(proxy.seen("SET")), 2)
}

func TestWritesBehindAnErrorThatClosesTheConnectionAreRetried(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	client, _ := proxy.connect()
	proxy.on("DEL", func(_ []string, forward func() string) string {
		switch len(proxy.seen("DEL")) {
		case 2:
			return "-TRYAGAIN no leader\r\n"
		case 3:
			return ""
		default:
			return forward()
		}
	})

	succeed(t, errorOf(client.DeleteMany(t.Context(), "unused-a", "unused-b", "unused-c")))
	equal(t, len(proxy.seen("DEL")), 5)
}

func TestCallsEndWithTheirContext(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	own, _ := proxy.connect()
	calls := map[string]func(context.Context, *flin.Client) error{
		"SET": func(ctx context.Context, c *flin.Client) error { return c.Set(ctx, "unused", nil, 0) },
		"Q.PUSH": func(ctx context.Context, c *flin.Client) error {
			return errorOf(c.Queue("unused").Push(ctx, flin.Message{}))
		},
		"T.MPUBLISH": func(ctx context.Context, c *flin.Client) error { return c.Topic("unused").DeleteKey(ctx, "key") },
	}

	for _, client := range []*flin.Client{own, {Redis: own.Redis}} {
		for command, call := range calls {
			ctx, cancel := context.WithCancel(t.Context())
			proxy.on(command, func([]string, func() string) string {
				cancel()
				<-t.Context().Done()
				return ""
			})
			err := call(ctx, client)
			failWith(t, err, context.Canceled)
			failWith(t, err, flin.ErrUnknownOutcome)

			sent := len(proxy.seen(command))
			err = call(ctx, client)
			failWith(t, err, context.Canceled)
			equal(t, errors.Is(err, flin.ErrUnknownOutcome), false)
			equal(t, len(proxy.seen(command)), sent)
		}
	}
}

func TestTimeoutReportsWhyTheClusterWasUnreachable(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	proxy.on("HELLO", func([]string, func() string) string { return "" })
	client, _ := connect(t, flin.Options{Seeds: []string{proxy.url}, Timeout: time.Second})

	for _, err := range []error{client.Set(t.Context(), "unused", nil, 0), client.Topic("unused").DeleteKey(t.Context(), "key")} {
		failWith(t, err, context.DeadlineExceeded)
		contain(t, err, "last error")
		equal(t, errors.Is(err, flin.ErrUnknownOutcome), false)
	}
}

func TestClosingTheClientOrItsRedisEndsWorkersAndCalls(t *testing.T) {
	t.Parallel()
	for _, closeClient := range []func(*flin.Client) error{
		(*flin.Client).Close,
		func(client *flin.Client) error { return client.Redis.Close() },
	} {
		proxy := newProxy(t)
		client, _ := proxy.connect()
		worker := work(t, client.Queue(newName(t, "Q.DELETE")), flin.WorkOptions{}, func(context.Context, flin.Job) error { return nil })
		eventually(t, "the worker waits", func() bool { return len(proxy.seen("Q.TAKE")) > 0 })

		succeed(t, closeClient(client))
		receive(t, worker.done)
		failWith(t, worker.err, flin.ErrClosed)
		failWith(t, errorOf(client.Get(t.Context(), "unused")), flin.ErrClosed)
	}
}

func TestPoolSizeLimitsTheConnections(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	var clients atomic.Int32
	client, _ := connect(t, flin.Options{
		Seeds:      []string{proxy.url},
		SeedsOnly:  true,
		PoolSize:   2,
		OnNewRedis: func(*redis.Client) { clients.Add(1) },
	})
	key := newName(t, "DEL")

	var readers sync.WaitGroup
	for range 100 {
		readers.Go(func() {
			if _, err := client.Get(t.Context(), key); err != flin.ErrNotFound {
				t.Error(err)
			}
		})
	}
	readers.Wait()

	// One of the go-redis clients is Client.Redis, and a timeout would replace the other.
	equal(t, len(proxy.seen("HELLO")) <= 2*int(clients.Load()-1), true)
}

func TestTLSTrustsOnlyTheGivenCA(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(nil)
	server.Close()
	proxy := newTLSProxy(t, &tls.Config{Certificates: server.TLS.Certificates})
	caFile := filepath.Join(t.TempDir(), "ca.crt")
	succeed(t, os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))

	trusting, _ := connect(t, flin.Options{Seeds: []string{proxy.url}, CAFile: caFile})
	succeed(t, trusting.Set(t.Context(), newName(t, "DEL"), nil, 0))
	succeed(t, trusting.Redis.Ping(t.Context()).Err())

	wary, _ := connect(t, flin.Options{Seeds: []string{proxy.url}, TLS: &tls.Config{}})
	_, err := wary.Get(t.Context(), "unused")
	contain(t, err, "certificate")
	equal(t, errors.Is(err, context.DeadlineExceeded), false)
}

func TestRejectedCredentialsAreNotRetried(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	for _, command := range []string{"HELLO", "AUTH"} {
		proxy.on(command, func([]string, func() string) string { return "-WRONGPASS invalid password\r\n" })
	}
	client, _ := connect(t, flin.Options{Seeds: []string{proxy.url}, SeedsOnly: true, Username: "ada", Password: "wrong"})

	contain(t, client.SetMany(t.Context(), map[string][]byte{"a": nil, "b": nil}, 0), "2 of the items failed")
	equal(t, fmt.Sprint(proxy.seen("AUTH")), "[[AUTH ada wrong]]")
}

func TestRejectedConnectionReportsTheReason(t *testing.T) {
	t.Parallel()
	proxy := newProxy(t)
	proxy.on("HELLO", func([]string, func() string) string { return "-ERR this port requires TLS\r\n" })
	client, _ := proxy.connect()

	contain(t, client.Set(t.Context(), "unused", nil, 0), "requires TLS")
	contain(t, errorOf(client.GetMany(t.Context(), "a", "b")), "requires TLS")
	equal(t, len(proxy.seen("SET")), 0)
}

func TestFailedDialIsReportedToTheCallerAndNotLoggedByGoRedis(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	succeed(t, err)
	address := listener.Addr().String()
	succeed(t, listener.Close())
	client, _ := connect(t, flin.Options{Seeds: []string{address}, Timeout: time.Second})

	err = client.Set(t.Context(), "key", nil, 0)
	contain(t, err, "dial tcp "+address)
	equal(t, errors.Is(err, flin.ErrUnknownOutcome), false)
	equal(t, strings.Contains(redisLog.String(), address), false)
}
