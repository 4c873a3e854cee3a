package flin

import (
	"strings"
	"time"
)

// nack describes how a job returns to its queue with Q.NACK.
type nack struct {
	// "POSTPONE" or "DEAD", or "" for an ordinary failure.
	mode  string
	delay time.Duration
	// Whether the delay comes from a [RetryAfter].
	delayRequested bool
	reason         string
}

// args returns the arguments that follow the queue's name.
func (n nack) args(receipt string) []any {
	var options []any
	switch n.mode {
	case "POSTPONE":
		options = []any{n.mode, milliseconds(n.delay)}
	case "DEAD":
		options = []any{n.mode, "REASON", n.reason}
	default:
		options = []any{"REASON", n.reason}
	}
	return append(options, "RECEIPTS", receipt)
}

// fallback returns the closest alternative to try after the server has rejected n.
func (n nack) fallback(rejection error) nack {
	if n.delayRequested && strings.Contains(rejection.Error(), "would expire before") {
		return nack{mode: "DEAD", reason: n.reason + ", but the job would expire before then"}
	}
	return nack{reason: n.reason}
}
