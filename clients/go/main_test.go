package flin_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"flin.io/flin"
	"github.com/redis/go-redis/v9"
)

// How long a test waits for a condition before it fails.
const patience = 30 * time.Second

var clusterURL = os.Getenv("FLIN_URL")

// redisLog receives everything that go-redis logs.
var redisLog = &logBuffer{}

func TestMain(m *testing.M) {
	if clusterURL == "" {
		fmt.Fprintln(os.Stderr, "set FLIN_URL to a running node, such as redis://127.0.0.1:6380")
		os.Exit(1)
	}
	if queue := os.Getenv(childQueueVariable); queue != "" {
		runChild(queue)
		return
	}
	redis.SetLogger(redisLog)
	os.Exit(m.Run())
}

// connect returns a client and its log. Without seeds, the client uses FLIN_URL.
func connect(t *testing.T, options flin.Options) (*flin.Client, *logBuffer) {
	t.Helper()
	if options.Seeds == nil {
		options.Seeds = []string{clusterURL}
	}
	log := &logBuffer{}
	options.Logger = slog.New(slog.NewTextHandler(log, nil))

	client, err := flin.NewWithOptions(options)
	succeed(t, err)
	t.Cleanup(func() {
		succeed(t, client.Close())
		if t.Failed() && log.String() != "" {
			t.Log(log.String())
		}
	})
	return client, log
}

// newName returns a key that no other test uses, and removes the key afterwards with a command.
func newName(t *testing.T, remove string) string {
	name := "go-test/" + rand.Text()
	client, _ := connect(t, flin.Options{})
	t.Cleanup(func() { client.Redis.Do(context.Background(), remove, name) })
	return name
}

type logBuffer struct {
	mutex sync.Mutex
	text  bytes.Buffer
}

func (b *logBuffer) Write(line []byte) (int, error) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	return b.text.Write(line)
}

func (b *logBuffer) Printf(_ context.Context, format string, values ...any) {
	fmt.Fprintf(b, format+"\n", values...)
}

func (b *logBuffer) String() string {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	return b.text.String()
}

func (b *logBuffer) await(t *testing.T, text string) {
	t.Helper()
	eventually(t, "the log contains "+text, func() bool { return strings.Contains(b.String(), text) })
}

// service is a worker or a consumer that runs until the test ends.
type service struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

func start(t *testing.T, run func(context.Context) error) *service {
	ctx, cancel := context.WithCancel(t.Context())
	s := &service{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		s.err = run(ctx)
	}()
	t.Cleanup(func() { receive(t, s.done) })
	return s
}

func (s *service) stop(t *testing.T) {
	t.Helper()
	s.cancel()
	receive(t, s.done)
	succeed(t, s.err)
}

func receive[T any](t *testing.T, channel <-chan T) T {
	t.Helper()
	select {
	case value := <-channel:
		return value
	case <-time.After(patience):
		t.Fatal("nothing arrived in time")
		panic("unreachable")
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func failWith(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got the error %v, want %v", err, want)
	}
}

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func contain(t *testing.T, text any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(text), want) {
		t.Fatalf("%q does not contain %q", fmt.Sprint(text), want)
	}
}

// errorOf discards the first of two results.
func errorOf[T any](_ T, err error) error {
	return err
}
