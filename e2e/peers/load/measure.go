package main

import (
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// How long the load runs before the measurement starts.
	warmUp = 2 * time.Second
	// How long to wait after a failure.
	pause = 20 * time.Millisecond
)

// A figures value holds the fields of `flin bench -o json` that the benchmarks read.
type figures struct {
	All                 latencies `json:"all"`
	AnsweredBefore      int       `json:"answeredBefore"`
	Misses              int       `json:"misses"`
	Errors              []failed  `json:"errors"`
	GeneratorProcessors float64   `json:"generatorProcessors"`
	CeilingPerSecond    *float64  `json:"ceilingPerSecond"`
}

type latencies struct {
	Answered  int     `json:"answered"`
	PerSecond float64 `json:"perSecond"`
	P50       float64 `json:"p50Us"`
	P99       float64 `json:"p99Us"`
	P999      float64 `json:"p999Us"`
}

type failed struct {
	Count int    `json:"count"`
	First string `json:"first"`
}

// A tally counts one worker's operations.
type tally struct {
	took           []time.Duration
	inTime, before int
	failed         failed
}

// Runs each worker's operation in a loop, and counts the operations after the warm-up.
func measure(workers []func() error, length time.Duration) figures {
	start := time.Now().Add(warmUp)
	end := start.Add(length)
	tallies := make([]tally, len(workers))
	var working sync.WaitGroup
	for number, act := range workers {
		working.Go(func() { tallies[number].work(act, start, end) })
	}
	time.Sleep(time.Until(start))
	used := processorTime()
	time.Sleep(time.Until(end))
	used = processorTime() - used
	working.Wait()

	found := figures{Errors: []failed{}, GeneratorProcessors: used.Seconds() / length.Seconds()}
	var took []time.Duration
	inTime, errors := 0, failed{}
	for _, one := range tallies {
		took = append(took, one.took...)
		inTime += one.inTime
		found.AnsweredBefore += one.before
		errors.Count += one.failed.Count
		if errors.First == "" {
			errors.First = one.failed.First
		}
	}
	if errors.Count > 0 {
		found.Errors = append(found.Errors, errors)
	}
	slices.Sort(took)
	us := func(part float64) float64 {
		if len(took) == 0 {
			return 0
		}
		return float64(took[int(part*float64(len(took)-1))]) / 1e3
	}
	found.All = latencies{len(took), float64(inTime) / length.Seconds(), us(0.5), us(0.99), us(0.999)}
	return found
}

func (t *tally) work(act func() error, start, end time.Time) {
	for {
		began := time.Now()
		if !began.Before(end) {
			return
		}
		err := act()
		now := time.Now()
		switch {
		case err != nil && now.After(end):
			// A worker that has already stopped may have received the message that this worker was
			// waiting for.
			return
		case err != nil:
			if t.failed.Count == 0 {
				t.failed.First = err.Error()
			}
			t.failed.Count++
			time.Sleep(pause)
		case began.Before(start):
			t.before++
		default:
			t.took = append(t.took, now.Sub(began))
			if !now.After(end) {
				t.inTime++
			}
		}
	}
}

// Returns the total CPU time that this process has used.
func processorTime() time.Duration {
	var usage syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &usage) != nil {
		return 0
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
