package main

import (
	"fmt"
	"log"
	"os"
	"reflect"
	"regexp"
	"time"
)

const (
	// Asynq takes up to two minutes to recover a task whose lease is not extended.
	timeout        = 150 * time.Second
	pause          = 100 * time.Millisecond
	stepsAfterStop = 5
)

var failoverErrors = regexp.MustCompile("UNKNOWNOUTCOME|TRYAGAIN")

// until waits until the condition holds.
func until(what string, condition func() bool) {
	for deadline := time.Now().Add(timeout); !condition(); time.Sleep(pause) {
		if time.Now().After(deadline) {
			log.Panicf("timed out waiting until %s", what)
		}
	}
}

// keepWorking calls the idempotent step with 0, 1, 2... until the test signals it to stop, and
// returns the number of steps.
func keepWorking(step func(int) error) int {
	done := 0
	for left := stepsAfterStop; left > 0; time.Sleep(pause) {
		err := step(done)
		if err != nil && os.Getenv("FAILOVER") != "" && failoverErrors.MatchString(err.Error()) {
			fmt.Println("repeating:", err)
			continue
		}
		expect(err, nil)
		if done++; done == 1 {
			fmt.Println("working")
		}
		if _, err := os.Stat(os.Getenv("STOP_FILE")); err == nil {
			left--
		}
	}
	return done
}

func check(name string, body func()) {
	body()
	fmt.Println("ok", name)
}

func expect[T any](found, expected T) {
	if !reflect.DeepEqual(found, expected) {
		log.Panicf("expected %v, found %v", expected, found)
	}
}

func must[T any](value T, err error) T {
	expect(err, nil)
	return value
}
