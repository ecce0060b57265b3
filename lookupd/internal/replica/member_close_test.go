package replica

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCloseDoesNotCountASuspensionAgainstItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopped, ticks := make(chan error, 1), make(chan time.Time, 1)
		// A ticker delivers one tick for the whole suspension.
		time.AfterFunc(time.Hour, func() { ticks <- time.Now() })
		time.AfterFunc(time.Hour+time.Second, func() { stopped <- nil })
		if err := awaitStop(stopped, ticks, shutdownWait); err != nil {
			t.Errorf("got %v after a suspension, want nil", err)
		}
	})
}

func TestCloseGivesUpOnABlockedRaft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		err := awaitStop(nil, time.Tick(closeTick), shutdownWait)
		if took := time.Since(begun); err == nil || took != shutdownWait {
			t.Errorf("got %v after %v, want an error after %v", err, took, shutdownWait)
		}
	})
}
