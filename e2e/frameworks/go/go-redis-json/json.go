// Tests the JSON API of go-redis with RESP2 and RESP3. ../../README.md describes how to run the
// program.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"

	"github.com/redis/go-redis/v9"

	"flin.io/frameworks/harness"
)

const (
	key      = "go-redis-json:order"
	otherKey = "go-redis-json:other"
	order    = `{"customer":"Zoë","paid":false,"total":10,"tags":["a"]}`
)

var ctx = context.Background()

func main() {
	harness.Check("steady work", steadyWork)

	for _, protocol := range []int{2, 3} {
		client := connect(protocol)
		check := func(name string, body func(*redis.Client)) {
			expectReply(client.JSONSet(ctx, key, "$", order), "OK")
			harness.Check(fmt.Sprintf("%s with RESP%d", name, protocol), func() { body(client) })
		}

		check("paths", paths)
		check("scalars", scalars)
		check("arrays", arrays)
		check("merging", merging)
		check("several keys", severalKeys)
		check("types", types)
		check("deletion", deletion)
	}
}

func connect(protocol int) *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr:        "127.0.0.1:" + os.Getenv("REDIS_PORT"),
		Protocol:    protocol,
		ReadTimeout: harness.Timeout,
	})
}

func expectReply[T any](command interface{ Result() (T, error) }, expected T) {
	harness.Expect(harness.Must(command.Result()), expected)
}

func steadyWork() {
	client := connect(3)
	stepKey := func(n int) string { return "go-redis-json:step:" + strconv.Itoa(n) }
	count := harness.KeepWorking(func(n int) error {
		return client.JSONSet(ctx, stepKey(n), "$", map[string]int{"n": n}).Err()
	})

	for n := range count {
		expectReply(client.JSONGet(ctx, stepKey(n), ".n"), strconv.Itoa(n))
	}
}

func paths(client *redis.Client) {
	expectReply(client.JSONGet(ctx, key), order)
	expectReply(client.JSONSet(ctx, key, "$.total", 11), "OK")
	expectReply(client.JSONGet(ctx, key, ".total"), "11")
	expectReply(client.JSONSet(ctx, key, ".total", 12), "OK")
	expectReply(client.JSONGet(ctx, key, "$.total"), "[12]")
	expectReply(client.JSONGet(ctx, key, `$.tags[?(@ == "a")]`), `["a"]`)
	harness.Expect[error](client.JSONSetMode(ctx, key, "$.total", 0, "NX").Err(), redis.Nil)
}

func scalars(client *redis.Client) {
	expectReply(client.JSONNumIncrBy(ctx, key, "$.total", 2), "[12]")
	expectReply(client.JSONNumIncrBy(ctx, key, "$.total", 0.5), "[12.5]")
	expectReply(client.JSONToggle(ctx, key, "$.paid"), []*int64{new(int64(1))})
}

func arrays(client *redis.Client) {
	expectReply(client.JSONArrAppend(ctx, key, "$.tags", `"c"`, `"d"`), []int64{3})
	expectReply(client.JSONArrInsert(ctx, key, "$.tags", 1, `"b"`), []int64{4})
	expectReply(client.JSONArrIndex(ctx, key, "$.tags", `"c"`), []int64{2})
	expectReply(client.JSONArrPop(ctx, key, "$.tags", -1), []string{`"d"`})

	bounds := &redis.JSONArrTrimArgs{Start: 1, Stop: new(2)}
	expectReply(client.JSONArrTrimWithArgs(ctx, key, "$.tags", bounds), []int64{2})
	expectReply(client.JSONArrLen(ctx, key, "$.tags"), []int64{2})
	expectReply(client.JSONGet(ctx, key, ".tags"), `["b","c"]`)
}

func merging(client *redis.Client) {
	expectReply(client.JSONMerge(ctx, key, "$", `{"paid":true,"tags":null,"note":"x"}`), "OK")
	expectReply(client.JSONGet(ctx, key), `{"customer":"Zoë","paid":true,"total":10,"note":"x"}`)
}

func severalKeys(client *redis.Client) {
	expectReply(client.JSONMSet(ctx, key, "$.total", 1, otherKey, "$", `{"total":2}`), "OK")

	totals := client.JSONMGet(ctx, "$.total", key, otherKey, "go-redis-json:missing")
	expectReply(totals, []any{"[1]", "[2]", nil})
}

func types(client *redis.Client) {
	expected := []any{"string", "boolean", "integer", "array"}
	if client.Options().Protocol == 3 {
		// RESP3 wraps the reply in another array, which go-redis passes on.
		expected = []any{expected}
	}

	expectReply(client.JSONType(ctx, key, "$.*"), expected)
}

func deletion(client *redis.Client) {
	expectReply(client.JSONDel(ctx, key, "$.tags"), int64(1))
	expectReply(client.JSONGet(ctx, key, "$.tags"), "[]")
	expectReply(client.JSONDel(ctx, key, "$"), int64(1))
	expectReply(client.Exists(ctx, key), int64(0))
}
