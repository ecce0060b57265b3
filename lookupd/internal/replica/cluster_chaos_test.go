package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/testing/seeded"
)

// chaosLog records the responses to requests that create topics. Each topic is created once.
type chaosLog struct {
	mu      sync.Mutex
	acked   map[string]time.Time // topic: when its creation was acknowledged
	order   []string             // the keys of acked, in order
	refused map[string]bool      // topics that were certainly not created
}

// missing describes a topic that v lacks although it was acknowledged before by, or returns "". It
// checks only the last topics.
func (h *chaosLog) missing(v *fsm.View, by time.Time, last int) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, topic := range h.order[max(0, len(h.order)-last):] {
		if at := h.acked[topic]; at.Before(by) && v.Topic(topic) == nil {
			return fmt.Sprintf("%s, acknowledged %v earlier", topic, by.Sub(at))
		}
	}
	return ""
}

// TestRandomFaultsLoseNoAcknowledgedWrite partitions, kills and restarts members and transfers leadership at random.
// NSQRAFT_CHAOS_SEEDS sets the number of seeds; the default is 1.
func TestRandomFaultsLoseNoAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	seeds, _ := strconv.Atoi(os.Getenv("NSQRAFT_CHAOS_SEEDS"))
	for seed := range max(1, seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *testCluster) { chaos(t, c, seeded.Rand(t, uint64(seed), 0)) })
		})
	}
}

// chaos runs a writer and a reader on each member. It checks that a consistent read includes every
// earlier acknowledged write, that no view is staler than reported, that no member's index
// decreases, and that no rejected write is applied.
func chaos(t *testing.T, c *testCluster, rng *rand.Rand) {
	h := &chaosLog{acked: map[string]time.Time{}, refused: map[string]bool{}}
	live := make(map[string]*atomic.Pointer[Member])
	for _, id := range c.ids {
		live[id] = new(atomic.Pointer[Member])
		live[id].Store(c.nodes[id].Member)
	}
	seen := map[string]uint64{}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for w := range 3 {
		wg.Go(func() { // writers
			for i := 0; ctx.Err() == nil; i++ {
				topic := fmt.Sprintf("w%d-%d", w, i)
				p := live[c.ids[w]].Load()
				if p == nil {
					time.Sleep(10 * time.Millisecond)
					continue
				}
				cctx, done := context.WithTimeout(ctx, 800*time.Millisecond)
				r, err := p.Submit(cctx, fsm.CreateTopic(topic)).Wait()
				done()
				h.mu.Lock()
				switch {
				case err == nil && r == fsm.ResultOK:
					h.acked[topic] = time.Now()
					h.order = append(h.order, topic)
				case errors.Is(err, ErrUnavailable):
					h.refused[topic] = true
				}
				h.mu.Unlock()
				time.Sleep(time.Duration(1+w) * 3 * time.Millisecond)
			}
		})
		wg.Go(func() { // readers
			for ctx.Err() == nil {
				id := c.ids[w]
				if p := live[id].Load(); p != nil {
					begun := time.Now()
					f := p.Freshness()
					v := p.View()
					if f.Stale >= 0 {
						if m := h.missing(v, begun.Add(-f.Stale), 100); m != "" {
							t.Errorf("%s reports a staleness of %v but lacks %s", id, f.Stale, m)
						}
					}
					h.mu.Lock()
					if v.Index() < seen[id] {
						t.Errorf("the index of %s decreased from %d to %d", id, seen[id], v.Index())
					}
					seen[id] = max(seen[id], v.Index())
					h.mu.Unlock()
					begun = time.Now()
					if v, err := p.Consistent(ctx); err == nil {
						if m := h.missing(v, begun, 100); m != "" {
							t.Errorf("consistent read on %s lacks %s", id, m)
						}
					}
				}
				time.Sleep(7 * time.Millisecond)
			}
		})
	}
	for range 20 {
		id := c.ids[rng.IntN(3)]
		n := c.nodes[id]
		switch rng.IntN(8) {
		case 0, 1:
			c.net.Isolate(id)
		case 2:
			c.net.Cut(id, c.ids[rng.IntN(3)])
		case 3, 4:
			c.net.Heal()
		case 5:
			if n.up {
				live[id].Store(nil)
				c.kill(id)
			} else {
				live[id].Store(c.start(id).Member)
			}
		case 6:
			live[id].Store(nil)
			if n.up {
				c.kill(id)
			}
			live[id].Store(c.start(id).Member)
		case 7:
			if p := live[id].Load(); p != nil {
				wg.Go(func() { p.Transfer(ctx, "") })
			}
		}
		time.Sleep(time.Duration(rng.IntN(1500)) * time.Millisecond)
	}
	c.net.Heal()
	for _, id := range c.ids {
		if !c.nodes[id].up {
			c.start(id)
		}
	}
	time.Sleep(3 * time.Second)
	cancel()
	wg.Wait()
	for _, id := range c.ids {
		n := c.nodes[id]
		c.eventually(10*time.Second, "%s serves a consistent read", func() bool {
			v, err := n.Consistent(t.Context())
			if err != nil {
				return false
			}
			if m := h.missing(v, time.Now(), 1<<30); m != "" {
				t.Errorf("lost: %s lacks %s", id, m)
			}
			for topic := range h.refused {
				if v.Topic(topic) != nil {
					t.Errorf("phantom: %s has the rejected topic %s", id, topic)
				}
			}
			return true
		}, id)
	}
	t.Logf("%d acknowledged, %d refused", len(h.acked), len(h.refused))
}
