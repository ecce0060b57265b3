package capped

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLimiterAppliesTheStricterLimitAndSavesOneBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := limiter{Limits: Limits{Operations: 500, Bytes: 25 << 20}}
		for size, perSecond := range map[int]int{4096: 500, operationSize: 100} {
			time.Sleep(time.Hour)
			begun := time.Now()
			for range perSecond {
				l.wait(size)
			}
			if got, want := time.Since(begun), time.Second-burst; got != want {
				t.Errorf("%d operations of %d bytes took %v, want %v", perSecond, size, got, want)
			}
		}
	})
}
