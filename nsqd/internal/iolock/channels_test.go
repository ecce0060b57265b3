//go:build invariants

package iolock

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestLockIsGrantedInOrderWhileTheClockAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m RWMutex
		var all sync.WaitGroup
		start, acquired := time.Now(), make([]time.Duration, 5)
		for i, writes := range []bool{false, false, true, false, false} {
			lock, unlock := m.RLock, m.RUnlock
			if writes {
				lock, unlock = m.Lock, m.Unlock
			}
			all.Go(func() {
				lock()
				defer unlock()
				acquired[i] = time.Since(start) / time.Second
				time.Sleep(time.Second)
			})
			synctest.Wait()
		}
		all.Wait()
		if want := []time.Duration{0, 0, 1, 2, 2}; !slices.Equal(acquired, want) {
			t.Errorf("acquired after %d seconds, want %d", acquired, want)
		}
	})
}
