package diskwork

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestLaneStartsTasksInOrderAndWithinItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New()
		for range 2 { // the lane is idle in between
			begun, starts := time.Now(), make([]time.Duration, 100)
			for i := range starts {
				s.Expiry.Go(func() {
					starts[i] = time.Since(begun)
					time.Sleep(time.Second)
				})
			}
			s.Close()

			for i, got := range starts {
				if want := time.Duration(i/s.Expiry.limit) * time.Second; got != want {
					t.Fatalf("task %d started after %v, want %v", i, got, want)
				}
			}
		}
	})
}

func TestCancelledCallerDoesNotWaitForItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ran := New(), errors.New("the task has run")
		defer s.Close()
		s.Recounts.Go(func() { time.Sleep(time.Hour) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		if err := s.Recounts.Do(ctx, func() error { return ran }); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the cancelled call returned %v", err)
		}
		if err := s.Recounts.Do(t.Context(), func() error { return ran }); !errors.Is(err, ran) {
			t.Errorf("the next call returned %v", err)
		}
	})
}

func TestYieldPausesOnlyWhileCommitsUseTheVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New()
		wantPause := func(state string, want time.Duration) {
			begun := time.Now()
			s.Yield()
			if got := time.Since(begun); got != want {
				t.Errorf("%s: paused for %v, want %v", state, got, want)
			}
		}

		s.Committed()
		wantPause("busy", pause)
		time.Sleep(idleAfter)
		wantPause("idle", 0)
		s.Committed()
		s.Close()
		wantPause("closed", 0)
	})
}
