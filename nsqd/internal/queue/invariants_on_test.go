//go:build invariants

package queue

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

func TestViolatedInvariantPanicsAtUnlock(t *testing.T) {
	for want, damage := range map[string]func(c *Channel, by int64){
		"the memory queue has":    func(c *Channel, by int64) { c.backlog.memory.bytes += by },
		"disk space are reserved": func(c *Channel, by int64) { c.backlog.reservedBytes += by },
		"in-flight messages":      func(c *Channel, by int64) { c.flights.count += int(by) },
		"deferred messages":       func(c *Channel, by int64) { c.deferredBytes += by },
		"consumers are ready":     func(c *Channel, by int64) { c.backlog.readyCount += by },
		"messages are indexed":    func(c *Channel, by int64) { c.backlog.obsoleteCopies -= 2 * int(by) },
		"parked records":          func(c *Channel, by int64) { c.backlog.parkedBytes += by },
		"memory-only messages": func(c *Channel, by int64) {
			c.backlog.volatileBytes += by
			c.backlog.reservedBytes += by
		},
	} {
		inLab(t, nil, func(l *lab) {
			r := newDeliveryRig(l, 1)
			r.put(1, 'm', 1, 0)
			synctest.Wait()
			defer damage(r.c, -1)
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("Unlock panicked with %q, want %q", got, want)
				}
			}()
			r.c.mu.Lock()
			damage(r.c, 1)
			r.c.mu.Unlock()
		})
	}
}
