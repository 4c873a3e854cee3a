// Package harness contains shared code for the Go test programs. ../../README.md describes how to
// run them.
package harness

import (
	"fmt"
	"log"
	"os"
	"reflect"
	"time"
)

const (
	// Asynq takes up to two minutes to recover a task whose lease is not extended.
	Timeout        = 150 * time.Second
	Pause          = 100 * time.Millisecond
	stepsAfterStop = 5
)

// Until waits until the condition holds.
func Until(what string, condition func() bool) {
	for deadline := time.Now().Add(Timeout); !condition(); time.Sleep(Pause) {
		if time.Now().After(deadline) {
			log.Panicf("timed out waiting until %s", what)
		}
	}
}

// KeepWorking calls step with 0, 1, 2... until the test signals it to stop, and returns the number
// of steps.
func KeepWorking(step func(int) error) int {
	done := 0
	for left := stepsAfterStop; left > 0; time.Sleep(Pause) {
		Expect(step(done), nil)
		if done++; done == 1 {
			fmt.Println("working")
		}
		if _, err := os.Stat(os.Getenv("STOP_FILE")); err == nil {
			left--
		}
	}
	return done
}

// Check runs the body, and reports that it passed.
func Check(name string, body func()) {
	body()
	fmt.Println("ok", name)
}

// Expect panics unless the two values are deeply equal.
func Expect[T any](found, expected T) {
	if !reflect.DeepEqual(found, expected) {
		log.Panicf("expected %v, found %v", expected, found)
	}
}

// Must returns the value, or panics if there is an error.
func Must[T any](value T, err error) T {
	Expect(err, nil)
	return value
}
