package main

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestScheduleCountsLatencyFromTheDueTime(t *testing.T) {
	// Each stall begins with the last 5 s of the run, and delays more than maxUnacknowledged publishes per host.
	for _, tt := range []struct {
		name                  string
		stall                 time.Duration
		acknowledged, delayed int
	}{
		{"no stall", 0, 10_000, 0},
		{"stall", 3 * time.Second, 10_000, 3000},
		{"stall beyond the end", 8 * time.Second, 5000, 5000},
	} {
		synctest.Test(t, func(t *testing.T) {
			stalled := time.Now().Add(6 * time.Second)
			s := schedule{rate: 1000, hosts: 2, topics: 1, warmUp: time.Second, publish: func(int, int) error {
				if !time.Now().Before(stalled) {
					time.Sleep(time.Until(stalled.Add(tt.stall)))
				}
				return nil
			}}
			got, err := s.run(10 * time.Second)
			if err != nil {
				t.Fatal(err)
			}

			delayed := 0
			for _, latency := range got.publishLatencies {
				if latency > 0 {
					delayed++
				}
			}
			longest := got.publishLatencies.quantile(1)
			if len(got.publishLatencies) != 10_000 || got.publishes != tt.acknowledged || delayed != tt.delayed || longest != tt.stall {
				t.Errorf("%+v: %d due, %d acknowledged, %d delayed by up to %v", tt, len(got.publishLatencies), got.publishes, delayed, longest)
			}
		})
	}
}
