package flin

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// lease is the worker's record of one job's lease.
//
// A lease is measured from the moment when its take or renewal was sent, because the server cannot
// have started it earlier. The worker therefore declares it lost no later than the server does.
type lease struct {
	receipt  string
	duration time.Duration
	// This channel is closed once the lease is known to last long enough for the job to start.
	confirmed chan struct{}
	// This channel is closed when the lease is lost.
	lost chan struct{}
	// Whether the handler has acknowledged the job itself.
	acknowledged atomic.Bool

	// These fields are guarded by the keeper's mutex.
	start  time.Time
	expiry *time.Timer
}

// leaseKeeper renews the leases of a worker in batches.
type leaseKeeper struct {
	queue *Queue
	log   *slog.Logger
	// This channel wakes the keeper if a new lease is due before wakeAt.
	wake chan struct{}

	mutex  sync.Mutex
	leases map[*lease]struct{}
	wakeAt time.Time
}

func newLeaseKeeper(queue *Queue, log *slog.Logger) *leaseKeeper {
	return &leaseKeeper{
		queue:  queue,
		log:    log,
		wake:   make(chan struct{}, 1),
		leases: map[*lease]struct{}{},
	}
}

// track starts to renew a lease that began no earlier than start.
func (k *leaseKeeper) track(receipt string, duration time.Duration, start time.Time) *lease {
	l := &lease{
		receipt:   receipt,
		duration:  duration,
		confirmed: make(chan struct{}),
		lost:      make(chan struct{}),
	}

	k.mutex.Lock()
	defer k.mutex.Unlock()
	k.leases[l] = struct{}{}
	l.start = start

	// The lease began before now, so it expires within one duration unless it is renewed.
	l.expiry = time.AfterFunc(duration, func() { k.lose(l) })

	// If the take was slow, the worker cannot tell whether the node waited for a message or the
	// reply was delayed. The job then waits for a renewal, which is due immediately.
	if time.Since(start) < duration/2 {
		l.confirm(start)
	}

	if l.due().Before(k.wakeAt) {
		select {
		case k.wake <- struct{}{}:
		default:
		}
	}
	return l
}

// forget stops renewing a lease.
func (k *leaseKeeper) forget(l *lease) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	l.expiry.Stop()
	delete(k.leases, l)
}

// lose stops renewing a lease, and notifies its job.
func (k *leaseKeeper) lose(l *lease) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	if _, ok := k.leases[l]; ok {
		l.expiry.Stop()
		delete(k.leases, l)
		close(l.lost)
	}
}

// run renews leases until ctx is done.
func (k *leaseKeeper) run(ctx context.Context) {
	for ctx.Err() == nil {
		due, wait := k.collectDue()
		for _, leases := range due {
			for chunk := range slices.Chunk(leases, chunkItemsMax) {
				k.renew(ctx, chunk)
			}
		}

		if len(due) == 0 {
			select {
			case <-ctx.Done():
			case <-k.wake:
			case <-time.After(wait):
			}
		}
	}
}

// collectDue returns the leases to renew, grouped by duration. If no lease is due, it returns the
// time until the next renewal instead.
func (k *leaseKeeper) collectDue() (map[time.Duration][]*lease, time.Duration) {
	k.mutex.Lock()
	defer k.mutex.Unlock()

	now := time.Now()
	k.wakeAt = now.Add(time.Hour)
	for l := range k.leases {
		if l.due().Before(k.wakeAt) {
			k.wakeAt = l.due()
		}
	}
	if k.wakeAt.After(now) {
		return nil, k.wakeAt.Sub(now)
	}

	// Leases that are halfway to being due are renewed early, so that they share a request.
	due := map[time.Duration][]*lease{}
	for l := range k.leases {
		if now.Sub(l.start) >= l.duration/renewalsPerLease/2 {
			due[l.duration] = append(due[l.duration], l)
		}
	}
	return due, 0
}

// renew renews leases of the same duration.
func (k *leaseKeeper) renew(ctx context.Context, leases []*lease) {
	leases = k.stillTracked(leases)
	if len(leases) == 0 {
		return
	}

	duration := leases[0].duration
	r := newRequest(idempotent, "Q.EXTEND", k.queue.name, milliseconds(duration))
	for _, l := range leases {
		r.args = append(r.args, l.receipt)
	}

	// A short lease must leave time for a second attempt on another connection.
	r.replyTimeout = min(max(duration/4, time.Second), replyTimeout)

	limited, cancel := context.WithTimeout(ctx, duration)
	reply, err := k.queue.client.doInBackground(limited, r)
	cancel()

	renewed := int(toInt(reply))
	switch {
	case err != nil:
		if !isTransient(err) {
			k.log.Warn("flin: leases could not be renewed", "error", err)
			pause(ctx, min(duration/6, time.Second))
		}
	case renewed == len(leases):
		k.confirmAll(leases, r.sentAt)
	case renewed == 0:
		for _, l := range leases {
			k.lose(l)
		}
	default:
		// The reply does not say which leases have ended, so each half is renewed separately.
		k.renew(ctx, leases[:len(leases)/2])
		k.renew(ctx, leases[len(leases)/2:])
	}
}

// stillTracked returns the leases that have been neither forgotten nor lost.
func (k *leaseKeeper) stillTracked(leases []*lease) []*lease {
	k.mutex.Lock()
	defer k.mutex.Unlock()

	var tracked []*lease
	for _, l := range leases {
		if _, ok := k.leases[l]; ok {
			tracked = append(tracked, l)
		}
	}
	return tracked
}

// confirmAll records a successful renewal that was sent at sentAt.
func (k *leaseKeeper) confirmAll(leases []*lease, sentAt time.Time) {
	k.mutex.Lock()
	defer k.mutex.Unlock()

	for _, l := range leases {
		if _, ok := k.leases[l]; ok {
			l.confirm(sentAt)
		}
	}
}

// due returns the time of the lease's next renewal.
func (l *lease) due() time.Time {
	return l.start.Add(l.duration / renewalsPerLease)
}

// confirm records that the server granted or renewed the lease no earlier than start.
func (l *lease) confirm(start time.Time) {
	l.start = start
	remaining := time.Until(start.Add(l.duration))
	if remaining <= 0 {
		return
	}

	l.expiry.Reset(remaining)
	if !isClosed(l.confirmed) {
		close(l.confirmed)
	}
}
