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

// args validates the update, and returns it as arguments of Q.CONFIG.
func (u SettingsUpdate) args() ([]any, error) {
	var e settingsEncoder
	e.number("max-deliveries", u.MaxDeliveries)
	e.duration("retry-delay-ms", u.RetryDelay)
	e.duration("retry-delay-max-ms", u.RetryDelayMax)
	e.duration("visibility-ms", u.Visibility)
	e.duration("timeout-ms", u.Timeout)
	e.duration("retention-ms", u.Retention)
	e.duration("dead-retention-ms", u.DeadRetention)
	e.duration("deduplication-ms", u.Deduplication)
	e.number("max-length", u.MaxLength)
	e.flag("drop-oldest", u.DropOldest)
	e.number("max-leased", u.MaxLeased)
	e.number("shards", u.Shards)
	e.flag("paused", u.Paused)

	if u.Schedule != nil {
		e.args = append(e.args, "schedule", *u.Schedule)
	}
	if u.SchedulePayload != nil {
		e.args = append(e.args, "schedule-payload", string(u.SchedulePayload))
	}
	return e.args, errors.Join(e.invalid...)
}

// settingsEncoder collects the arguments of Q.CONFIG. Its methods skip a value that is nil.
type settingsEncoder struct {
	args    []any
	invalid []error
}

func (e *settingsEncoder) number(name string, value *int) {
	if value == nil {
		return
	}
	if *value < 0 {
		e.invalid = append(e.invalid, fmt.Errorf("%s must not be negative", name))
		return
	}
	e.args = append(e.args, name, *value)
}

func (e *settingsEncoder) duration(name string, value *time.Duration) {
	if value == nil {
		return
	}
	if *value < 0 {
		e.invalid = append(e.invalid, fmt.Errorf("%s must not be negative", name))
		return
	}
	e.args = append(e.args, name, milliseconds(*value))
}

func (e *settingsEncoder) flag(name string, value *bool) {
	if value != nil {
		e.args = append(e.args, name, fromBool(*value))
	}
}
