package flin

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Settings holds the settings of a queue. For a limit, zero means that there is none.
type Settings struct {
	// MaxDeliveries is the number of attempts after which a message becomes a dead letter.
	MaxDeliveries int
	// RetryDelay is the delay after the first failed attempt. It doubles up to RetryDelayMax.
	RetryDelay    time.Duration
	RetryDelayMax time.Duration
	// Visibility is the lease of workers that do not set [WorkOptions.Lease].
	Visibility time.Duration
	// Timeout is the time limit of messages that do not set [Message.Timeout].
	Timeout time.Duration
	// Retention is the time to live of messages that do not set [Message.TTL].
	Retention time.Duration
	// DeadRetention is how long dead letters are kept.
	DeadRetention time.Duration
	// Deduplication is how long the queue remembers a [Message.ID].
	Deduplication time.Duration
	// MaxLength limits the number of messages in each shard.
	MaxLength int
	// DropOldest makes a full queue drop its oldest messages instead of rejecting new ones.
	DropOldest bool
	// MaxLeased limits the number of jobs that run at the same time, across all workers.
	MaxLeased int
	// Shards is the number of partitions over which the queue is spread. It can only grow.
	Shards int
	// Paused stops deliveries. Messages can still be pushed.
	Paused bool
	// Schedule is a cron expression in UTC. Each tick pushes one message with SchedulePayload.
	Schedule        string
	SchedulePayload []byte
}

// SettingsUpdate holds the [Settings] to change. A nil field leaves its setting unchanged:
//
//	queue.Configure(ctx, flin.SettingsUpdate{MaxDeliveries: new(5), RetryDelay: new(time.Minute)})
type SettingsUpdate struct {
	MaxDeliveries *int
	RetryDelay    *time.Duration
	RetryDelayMax *time.Duration
	Visibility    *time.Duration
	Timeout       *time.Duration
	Retention     *time.Duration
	DeadRetention *time.Duration
	Deduplication *time.Duration
	MaxLength     *int
	DropOldest    *bool
	MaxLeased     *int
	Shards        *int
	Paused        *bool
	// An empty Schedule removes the schedule and its payload.
	Schedule        *string
	SchedulePayload []byte
}

// Settings returns the queue's settings.
func (q *Queue) Settings(ctx context.Context) (Settings, error) {
	reply, err := q.client.do(ctx, newRequest(readOnly, "Q.CONFIG", q.name))
	if err != nil {
		return Settings{}, wrap(err, "read the settings of", q.name)
	}

	fields := toMap(reply)
	settings := Settings{
		MaxDeliveries: int(toInt(fields["max-deliveries"])),
		RetryDelay:    toDuration(fields["retry-delay-ms"]),
		RetryDelayMax: toDuration(fields["retry-delay-max-ms"]),
		Visibility:    toDuration(fields["visibility-ms"]),
		Timeout:       toDuration(fields["timeout-ms"]),
		Retention:     toDuration(fields["retention-ms"]),
		DeadRetention: toDuration(fields["dead-retention-ms"]),
		Deduplication: toDuration(fields["deduplication-ms"]),
		MaxLength:     int(toInt(fields["max-length"])),
		DropOldest:    toInt(fields["drop-oldest"]) != 0,
		MaxLeased:     int(toInt(fields["max-leased"])),
		Shards:        int(toInt(fields["shards"])),
		Paused:        toInt(fields["paused"]) != 0,
		Schedule:      toString(fields["schedule"]),
	}
	if payload := toString(fields["schedule-payload"]); payload != "" {
		settings.SchedulePayload = []byte(payload)
	}
	return settings, nil
}

// Configure changes the queue's settings.
//
// If the reply is lost, Configure fails with [ErrUnknownOutcome], because a retry could undo a
// newer change. Call it again if that cannot happen in your application.
func (q *Queue) Configure(ctx context.Context, update SettingsUpdate) error {
	args, err := update.args()
	if err == nil && len(args) > 0 {
		_, err = q.client.do(ctx, newRequest(unrepeatable, "Q.CONFIG", q.name, args...))
	}
	return wrap(err, "configure", q.name)
}

// Pause stops deliveries to all workers. Running jobs finish, and messages can still be pushed.
func (q *Queue) Pause(ctx context.Context) error {
	return q.Configure(ctx, SettingsUpdate{Paused: new(true)})
}

// Resume undoes [Queue.Pause].
func (q *Queue) Resume(ctx context.Context) error {
	return q.Configure(ctx, SettingsUpdate{Paused: new(false)})
}

func (u SettingsUpdate) args() ([]any, error) {
	var args []any
	var invalid []error
	number := func(name string, value *int) {
		if value != nil && *value < 0 {
			invalid = append(invalid, fmt.Errorf("%s must not be negative", name))
		} else if value != nil {
			args = append(args, name, *value)
		}
	}
	duration := func(name string, value *time.Duration) {
		if value != nil && *value < 0 {
			invalid = append(invalid, fmt.Errorf("%s must not be negative", name))
		} else if value != nil {
			args = append(args, name, milliseconds(*value))
		}
	}
	flag := func(name string, value *bool) {
		if value != nil {
			args = append(args, name, fromBool(*value))
		}
	}

	number("max-deliveries", u.MaxDeliveries)
	duration("retry-delay-ms", u.RetryDelay)
	duration("retry-delay-max-ms", u.RetryDelayMax)
	duration("visibility-ms", u.Visibility)
	duration("timeout-ms", u.Timeout)
	duration("retention-ms", u.Retention)
	duration("dead-retention-ms", u.DeadRetention)
	duration("deduplication-ms", u.Deduplication)
	number("max-length", u.MaxLength)
	flag("drop-oldest", u.DropOldest)
	number("max-leased", u.MaxLeased)
	number("shards", u.Shards)
	flag("paused", u.Paused)
	if u.Schedule != nil {
		args = append(args, "schedule", *u.Schedule)
	}
	if u.SchedulePayload != nil {
		args = append(args, "schedule-payload", string(u.SchedulePayload))
	}
	return args, errors.Join(invalid...)
}
