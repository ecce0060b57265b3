package capped

import "time"

// Limits holds the capacity of a volume per second, for reads and writes together. Both must be positive.
type Limits struct{ Operations, Bytes int }

// Basic holds the limits of a basic cloud volume.
var Basic = Limits{Operations: 500, Bytes: 125 << 20}

const (
	// operationSize is the most bytes that one operation transfers. The kernel splits a larger request.
	operationSize = 256 << 10
	// burst is how much unused capacity a volume saves.
	burst = 100 * time.Millisecond
)

// A limiter schedules the operations of one volume.
type limiter struct {
	Limits
	used time.Time // the capacity until this time is spent
}

// wait blocks until the limits permit an operation of size bytes.
func (l *limiter) wait(size int) {
	if oldest := time.Now().Add(-burst); l.used.Before(oldest) {
		l.used = oldest
	}
	l.used = l.used.Add(max(time.Second/time.Duration(l.Operations), time.Duration(size)*time.Second/time.Duration(l.Bytes)))
	time.Sleep(time.Until(l.used))
}
