package main

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// maxUnacknowledged limits the publishes that wait on one host, so that a run with an overloaded broker ends.
const maxUnacknowledged = 200

// A schedule publishes to random topics at a fixed rate, without waiting for earlier publishes. A latency
// counts from the time at which the publish was due, so a stall counts for every publish that it delays.
type schedule struct {
	rate          int // publishes per second, on all hosts together
	hosts, topics int
	warmUp        time.Duration
	publish       func(host, topic int) error // waits for the acknowledgement; called concurrently
}

// run publishes for the warm-up and then for the measured period. It returns the latencies of the publishes
// that were due in that period, and the number that were acknowledged in it. A publish that is still
// waiting for maxUnacknowledged others at the end is not sent, and counts with its delay so far.
func (s schedule) run(during time.Duration) (traffic, error) {
	begun, end := time.Now(), s.warmUp+during
	perHost := int(end.Seconds() * float64(s.rate) / float64(s.hosts))

	var mu sync.Mutex
	t := traffic{took: during}
	record := func(due time.Duration) {
		now := time.Since(begun)
		mu.Lock()
		defer mu.Unlock()
		if due >= s.warmUp {
			t.publishLatencies = append(t.publishLatencies, now-due)
		}
		if now >= s.warmUp && now < end {
			t.publishes++
		}
	}

	err := each(s.hosts, s.hosts, func(host int) error {
		return each(perHost, maxUnacknowledged, func(i int) error {
			n := i*s.hosts + host
			due := time.Duration(n) * time.Second / time.Duration(s.rate)
			defer record(due)
			if time.Since(begun) >= end {
				return nil
			}
			time.Sleep(due - time.Since(begun))
			return s.publish(host, rand.New(rand.NewPCG(uint64(n), 0)).IntN(s.topics))
		})
	})
	if err != nil {
		return t, fmt.Errorf("at %d PUB/s: %w", s.rate, err)
	}
	if t.publishes == 0 {
		return t, fmt.Errorf("no publish was acknowledged in %v; try a longer -window", during)
	}
	return t, nil
}
