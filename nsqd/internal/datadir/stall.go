package datadir

import (
	"errors"
	"time"
)

const (
	// HangTime is the stall from which a disk hangs. With a load balancer's checks and the client's retry,
	// a publisher then moves within 5 s.
	HangTime = 2500 * time.Millisecond
	// LongHangTime is the stall from which the page cache no longer substitutes for the disk. Under heavy
	// writes, background fsyncs can stall for longer than HangTime.
	LongHangTime = 10 * time.Second
)

// ErrHung reports a disk that completes no reads, no writes or no fsyncs.
var ErrHung = errors.New("the disk hangs: operations on the data directory do not complete")

// A Stall is the state of an nsqd's disk. The zero value is a disk without a running call.
type Stall struct {
	For     time.Duration // see Meter.Stall
	Failing bool          // the disk hangs, and publishes depend on it
}

// Hung reports whether the stall has lasted for HangTime.
func (s Stall) Hung() bool { return s.For >= HangTime }
