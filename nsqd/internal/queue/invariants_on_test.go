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
		"held records weigh":      func(c *Channel, by int64) { c.backlog.held.finished += int(by) },
		"are releasable":          func(c *Channel, by int64) { c.backlog.held.releasable += by },
		"disk space are reserved": func(c *Channel, by int64) { c.backlog.share.Subtract(-by) },
		"unread rewrites":         func(c *Channel, by int64) { c.backlog.rewrites.obsolete += int(by) },
		"moves with":              func(c *Channel, by int64) { c.backlog.moves.queued.messages += by },
		"arriving":                func(c *Channel, by int64) { c.backlog.recovered.arriving.bytes -= by },
		"are away":                func(c *Channel, by int64) { c.backlog.recovered.away.messages += by },
		"in-flight messages":      func(c *Channel, by int64) { c.flights.count += int(by) },
		"deferred messages":       func(c *Channel, by int64) { c.deferred.bytes += by },
		"consumers are ready":     func(c *Channel, by int64) { c.backlog.ready.slots += by },
		"parked records":          func(c *Channel, by int64) { c.backlog.parked.bytes += by },
		"memory-only messages":    func(c *Channel, by int64) { c.backlog.share.Add(by) },
		"messages are indexed": func(c *Channel, by int64) {
			for _, id := range []MessageID{{1}, {2}} {
				delete(c.backlog.known, id)
				if by > 0 {
					c.backlog.known[id] = &Message{ID: id}
				}
			}
		},
		"admitted publishes": func(c *Channel, by int64) {
			c.backlog.enforcer.Store(nil)
			if by > 0 {
				c.backlog.enforcer.Store(&enforcer{admitted: admissions{size: queueSize{bytes: 1}}})
			}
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

func TestUnreportedChangePanicsAtTheNextMetadataWrite(t *testing.T) {
	s := newUnopenedServer(t, "orders")
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, "would list topic orders") {
			t.Errorf("the write panicked with %q, want the outdated topic", got)
		}
	}()
	s.FindTopic("orders").paused = true
	s.metadata.NextVersion()
	t.Errorf("the write returned %v", s.metadata.Persist())
}
