package clusterinfo

import (
	"testing"
	"time"
)

func TestRateIgnoresADecreasingCounter(t *testing.T) {
	if got := Rate(10, 15, 2*time.Second); got != 2.5 {
		t.Errorf("got %v, want 2.5", got)
	}
	if got := Rate(15, 10, time.Second); got != 0 {
		t.Errorf("a decreasing counter: got %v, want 0", got)
	}
}

func TestFinishedPrefersTheExactCounter(t *testing.T) {
	c := ChannelStats{MessageCount: 100, Depth: 10, InFlightCount: 2, DeferredCount: 1}
	if got := c.Finished(); got != 87 {
		t.Errorf("without FinishCount: got %d, want 87", got)
	}
	c.FinishCount = new(int64)
	if c.Finished() != 0 || c.Departed() != 87 {
		t.Errorf("%d finished and %d departed, want 0 and 87", c.Finished(), c.Departed())
	}
}
