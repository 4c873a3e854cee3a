package flin_test

import (
	"errors"
	"fmt"
	"testing"

	"flin.io/flin"
)

// awaitRoute reads a key until the request arrives at the given proxy.
func awaitRoute(t *testing.T, client *flin.Client, key string, target *proxy) {
	t.Helper()
	before := len(target.seen("GET"))
	eventually(t, "the request reaches its leader", func() bool {
		if _, err := client.Get(t.Context(), key); !errors.Is(err, flin.ErrNotFound) {
			succeed(t, err)
		}
		return len(target.seen("GET")) > before
	})
}

// elect makes the proxies advertise a leader with replicas.
func elect(group []*proxy, others ...*proxy) {
	for _, p := range append(others, group...) {
		p.advertise(group)
	}
}

func TestEachKeyGoesToTheLeaderOfItsSlot(t *testing.T) {
	t.Parallel()
	seed := newProxy(t)
	leaders := []*proxy{newProxy(t), newProxy(t)}
	for _, p := range append(leaders, seed) {
		p.advertise(leaders[:1], leaders[1:])
	}
	client, _ := connect(t, flin.Options{Seeds: []string{seed.url}})
	awaitRoute(t, client, "{b}", leaders[0])
	awaitRoute(t, client, "{a}", leaders[1])

	prefix := newName(t, "DEL")
	keys := []string{"", "{}", "{}{a}", "{{a}}", "}a{", "é{ü}"}
	for number := range 40 {
		keys = append(keys, fmt.Sprint(prefix, number))
	}
	succeed(t, errorOf(client.GetMany(t.Context(), keys...)))

	direct, _ := connect(t, flin.Options{})
	routed := 0
	for half, leader := range leaders {
		for _, args := range leader.seen("MGET") {
			routed += len(args) - 1
			equal(t, direct.Redis.ClusterKeySlot(t.Context(), args[1]).Val()/8192, int64(half))
		}
	}
	equal(t, routed, len(keys))
}

func TestClientFindsTheNewLeaderAfterItsOnlySeedFails(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*proxy){
		"killed": (*proxy).kill,
		"frozen": func(p *proxy) { p.frozen.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			seed := newProxy(t)
			group := []*proxy{newProxy(t), newProxy(t)}
			elect(group, seed)
			client, _ := connect(t, flin.Options{Seeds: []string{seed.url}})
			key := newName(t, "DEL")
			awaitRoute(t, client, key, group[0])

			fail(seed)
			fail(group[0])
			elect(group[1:])
			awaitRoute(t, client, key, group[1])
			succeed(t, client.Set(t.Context(), key, nil, 0))
		})
	}
}

func TestRedirectedWriteSucceeds(t *testing.T) {
	t.Parallel()
	seed := newProxy(t)
	group := []*proxy{newProxy(t), newProxy(t)}
	elect(group, seed)
	client, _ := connect(t, flin.Options{Seeds: []string{seed.url}})
	key := newName(t, "DEL")
	awaitRoute(t, client, key, group[0])

	elect(group[1:], seed, group[0])
	for _, command := range []string{"SET", "GET"} {
		group[0].on(command, func([]string, func() string) string {
			return fmt.Sprintf("-MOVED 1 %s\r\n", group[1].listener.Addr())
		})
	}
	succeed(t, client.Set(t.Context(), key, nil, 0))
	awaitRoute(t, client, key, group[1])
}

func TestUnusableLeaderIsReachedThroughTheSeed(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*proxy){
		"closed": (*proxy).kill,
		"silent": func(p *proxy) { p.frozen.Store(true) },
		"in another cluster": func(p *proxy) {
			p.on("INFO", func([]string, func() string) string { return "+cluster_id:other\r\n" })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			seed := newProxy(t)
			leader := newProxy(t)
			elect([]*proxy{leader}, seed)
			spoil(leader)
			client, log := connect(t, flin.Options{Seeds: []string{seed.url}})
			key := newName(t, "DEL")

			eventually(t, "the client has the slot map", func() bool {
				succeed(t, client.Set(t.Context(), key, nil, 0))
				return len(seed.seen("INFO")) > 0 && len(seed.seen("SET")) > 20
			})
			equal(t, len(leader.seen("SET")), 0)
			equal(t, log.String(), "")
		})
	}
}

func TestClientSkipsSeedsThatAreDeadOrFrozen(t *testing.T) {
	t.Parallel()
	dead := newProxy(t)
	dead.kill()
	frozen := newProxy(t)
	frozen.frozen.Store(true)
	healthy := newProxy(t)
	client, _ := connect(t, flin.Options{Seeds: []string{frozen.url, dead.url, healthy.url}, SeedsOnly: true})

	succeed(t, client.Set(t.Context(), newName(t, "DEL"), nil, 0))
	equal(t, len(healthy.seen("SET")), 1)
	eventually(t, "Redis uses the healthy seed", func() bool { return client.Redis.Ping(t.Context()).Err() == nil })
}
