package main

import (
	"context"
	"reflect"
	"strings"
	"time"

	"flin.io/clients/scenario"
	"github.com/redis/go-redis/v9"
)

type (
	arguments []any
	options   map[string]any
)

func (a arguments) text(index int) string { return a[index].(string) }

func (a arguments) texts(from int) (texts []string) {
	for _, argument := range a[from:] {
		texts = append(texts, argument.(string))
	}
	return texts
}

func (o options) number(name string) int64 { number, _ := o[name].(int64); return number }

func (o options) has(name string) bool { return o[name] != nil }

// The methods whose arguments differ from the command's arguments.
var methods = map[string]func(redis.Cmdable, arguments, options) redis.Cmder{
	"SET": func(c redis.Cmdable, a arguments, o options) redis.Cmder {
		how := redis.SetArgs{Get: o.has("GET"), KeepTTL: o.has("KEEPTTL"), TTL: lifetime(o)}
		for _, mode := range []string{"NX", "XX", "IFEQ"} {
			if o.has(mode) {
				how.Mode, how.MatchValue = mode, o[mode]
			}
		}
		return c.SetArgs(ctx, a.text(0), a[1], how)
	},
	"GETEX": func(c redis.Cmdable, a arguments, o options) redis.Cmder {
		return c.GetEx(ctx, a.text(0), lifetime(o))
	},
	"SETEX": func(c redis.Cmdable, a arguments, _ options) redis.Cmder {
		return c.SetEx(ctx, a.text(0), a[2], seconds(a[1]))
	},
	"SETNX": func(c redis.Cmdable, a arguments, _ options) redis.Cmder {
		return c.SetNX(ctx, a.text(0), a[1], 0)
	},
	"BLPOP": func(c redis.Cmdable, a arguments, _ options) redis.Cmder {
		last := len(a) - 1
		return c.BLPop(ctx, seconds(a[last]), a[:last].texts(0)...)
	},
	"BRPOP": func(c redis.Cmdable, a arguments, _ options) redis.Cmder {
		last := len(a) - 1
		return c.BRPop(ctx, seconds(a[last]), a[:last].texts(0)...)
	},
	"XADD": func(c redis.Cmdable, a arguments, o options) redis.Cmder {
		return c.XAdd(ctx, &redis.XAddArgs{
			Stream: a.text(0), ID: a.text(1), Values: []any(a[2:]), MaxLen: o.number("MAXLEN"), NoMkStream: o.has("NOMKSTREAM"),
		})
	},
	"XTRIM": func(c redis.Cmdable, a arguments, o options) redis.Cmder {
		return c.XTrimMaxLen(ctx, a.text(0), o.number("MAXLEN"))
	},
	"XRANGE": func(c redis.Cmdable, a arguments, o options) redis.Cmder {
		if o.has("COUNT") {
			return c.XRangeN(ctx, a.text(0), a.text(1), a.text(2), o.number("COUNT"))
		}
		return c.XRange(ctx, a.text(0), a.text(1), a.text(2))
	},
	"XREAD": func(c redis.Cmdable, a arguments, o options) redis.Cmder {
		return c.XRead(ctx, &redis.XReadArgs{Streams: a.texts(1), Count: o.number("COUNT"), Block: block(o)})
	},
	"XREADGROUP": func(c redis.Cmdable, a arguments, o options) redis.Cmder {
		return c.XReadGroup(ctx, &redis.XReadGroupArgs{
			Group: a.text(1), Consumer: a.text(2), Streams: a.texts(4), Count: o.number("COUNT"), Block: block(o),
		})
	},
	"XPENDING": func(c redis.Cmdable, a arguments, _ options) redis.Cmder {
		if len(a) == 2 {
			return c.XPending(ctx, a.text(0), a.text(1))
		}
		return c.XPendingExt(ctx, &redis.XPendingExtArgs{
			Stream: a.text(0), Group: a.text(1), Start: a.text(2), End: a.text(3), Count: a[4].(int64),
		})
	},
	"XCLAIM": func(c redis.Cmdable, a arguments, o options) redis.Cmder {
		which := &redis.XClaimArgs{
			Stream: a.text(0), Group: a.text(1), Consumer: a.text(2), MinIdle: milliseconds(a[3]), Messages: a.texts(4),
		}
		if o.has("JUSTID") {
			return c.XClaimJustID(ctx, which)
		}
		return c.XClaim(ctx, which)
	},
	"XAUTOCLAIM": func(c redis.Cmdable, a arguments, o options) redis.Cmder {
		return c.XAutoClaimWithDeleted(ctx, &redis.XAutoClaimArgs{
			Stream: a.text(0), Group: a.text(1), Consumer: a.text(2), MinIdle: milliseconds(a[3]), Start: a.text(4), Count: o.number("COUNT"),
		})
	},
}

// The methods that have a different name when they are given a count.
var counted = map[string]string{
	"LPOP": "LPopCount", "RPOP": "RPopCount", "SPOP": "SPopN", "SRANDMEMBER": "SRandMemberN",
}

// The interface that clients and pipelines share.
type caller interface {
	redis.Cmdable
	Do(context.Context, ...any) *redis.Cmd
}

// Calls the go-redis method for a command: either an override from above, or the method with the
// command's name, with the arguments converted to its parameter types.
func call(client caller, command scenario.Command) redis.Cmder {
	name := command.Name()
	arguments, options := command.Split()
	if method, special := methods[name]; special {
		return method(client, arguments, options)
	}
	called := strings.ReplaceAll(name, " ", "")
	if counted[name] != "" && len(arguments) == 2 {
		called = counted[name]
	}
	// Options are part of the name, as in ExpireNX, HRandFieldWithValues and XGroupCreateMkStream.
	for option := range options {
		called += option
	}
	all := reflect.ValueOf(client)
	for index := range all.NumMethod() {
		if strings.EqualFold(all.Type().Method(index).Name, called) {
			method := all.Method(index)
			reply := method.Call(fitted(method.Type(), arguments, strings.HasPrefix(name, "P")))
			return reply[0].Interface().(redis.Cmder)
		}
	}
	return client.Do(ctx, command.Words()...)
}

func fitted(method reflect.Type, arguments arguments, precise bool) []reflect.Value {
	values := []reflect.Value{reflect.ValueOf(ctx)}
	for index, argument := range arguments {
		parameter := method.In(min(index+1, method.NumIn()-1))
		if method.IsVariadic() && index+1 >= method.NumIn()-1 {
			parameter = parameter.Elem()
		}
		switch parameter {
		case reflect.TypeFor[time.Duration]():
			argument = seconds(argument)
			if precise {
				argument = argument.(time.Duration) / 1000
			}
		case reflect.TypeFor[time.Time]():
			if precise {
				argument = time.UnixMilli(argument.(int64))
			} else {
				argument = time.Unix(argument.(int64), 0)
			}
		}
		values = append(values, reflect.ValueOf(argument).Convert(parameter))
	}
	return values
}

func seconds(number any) time.Duration { return time.Duration(number.(int64)) * time.Second }

func milliseconds(number any) time.Duration { return time.Duration(number.(int64)) * time.Millisecond }

func lifetime(o options) time.Duration {
	return time.Duration(o.number("EX"))*time.Second + time.Duration(o.number("PX"))*time.Millisecond
}

// go-redis blocks forever if the duration is 0, and does not block if it is negative.
func block(o options) time.Duration {
	if o.has("BLOCK") {
		return milliseconds(o["BLOCK"])
	}
	return -1
}
