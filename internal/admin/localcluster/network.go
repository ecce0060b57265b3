package localcluster

import (
	"maps"
	"math/rand/v2"
	"sync"
	"time"
)

// A Link is one direction of the connection between two members, or between a member and
// Clients. From and To are names.
type Link struct{ From, To string }

// A Shape describes the network conditions on a Link.
type Shape struct {
	Cut    bool          // hold data back instead of dropping it, as TCP would retransmit it
	Delay  time.Duration // one-way latency
	Jitter time.Duration // maximum random deviation from Delay; order is preserved
	Rate   int           // bits per second; 0 is unlimited

	// NoConnections is like Cut, but only for the connections that From opens to To. From still
	// responds on the connections that To opens.
	NoConnections bool
	// HoldFrom, if positive, is the size in bytes from which a chunk is held back, with all that
	// follows it on its connection. TCP behaves like this if large packets are dropped.
	HoldFrom int
}

// A transfer is data that is about to cross a Link. The zero size stands for opening or closing
// a connection.
type transfer struct {
	Link
	request bool // From opened the connection
	size    int  // in bytes
}

// holds reports whether s holds t back.
func (s Shape) holds(t transfer) bool {
	blockedRequest := s.NoConnections && t.request
	tooLarge := s.HoldFrom > 0 && t.size >= s.HoldFrom
	return s.Cut || blockedRequest || tooLarge
}

// Traffic counts the chunks sent over a Link since the cluster was opened.
type Traffic struct {
	Passed  uint64
	Bytes   uint64 // total size of the passed chunks
	Late    uint64 // passed after a delay
	Stopped uint64 // held back by a partition, now or earlier
}

// A network holds the conditions of all links. By default, data passes without delay.
type network struct {
	mu       sync.Mutex
	isolated map[string]bool
	shaped   map[Link]Shape
	free     map[Link]time.Time // when a rate-limited link finishes sending its queued data
	traffic  map[Link]*Traffic
	changed  chan struct{} // closed and replaced at each change
}

func newNetwork() *network {
	return &network{
		isolated: make(map[string]bool),
		free:     make(map[Link]time.Time),
		traffic:  make(map[Link]*Traffic),
		changed:  make(chan struct{}),
	}
}

// change calls f under the lock and wakes the goroutines that wait for a change.
func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	close(n.changed)
	n.changed = make(chan struct{})
}

// passes reports whether all transfers can pass. If not, changed is closed at the next change of
// the network.
func (n *network) passes(transfers ...transfer) (ok bool, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range transfers {
		if n.isolated[t.From] || n.isolated[t.To] || n.shaped[t.Link].holds(t) {
			return false, n.changed
		}
	}
	return true, nil
}

// await waits until all transfers can pass. It returns false if stop is closed first.
func (n *network) await(stop <-chan struct{}, transfers ...transfer) bool {
	for first := true; ; first = false {
		ok, changed := n.passes(transfers...)
		if ok {
			return true
		}
		if first {
			n.stopped(transfers)
		}
		select {
		case <-changed:
		case <-stop:
			return false
		}
	}
}

// latency returns the transit time of bytes sent over l now. On a rate-limited link, it also
// reserves the bandwidth.
func (n *network) latency(l Link, bytes int) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.shaped[l]
	d := s.Delay
	if s.Rate > 0 {
		now := time.Now()
		if n.free[l].Before(now) {
			n.free[l] = now
		}
		n.free[l] = n.free[l].Add(time.Duration(bytes) * 8 * time.Second / time.Duration(s.Rate))
		d += n.free[l].Sub(now)
	}
	if s.Jitter > 0 {
		d += rand.N(2*s.Jitter) - s.Jitter
	}
	return max(0, d)
}

// of returns the counters of l. The caller must hold n.mu.
func (n *network) of(l Link) *Traffic {
	t := n.traffic[l]
	if t == nil {
		t = new(Traffic)
		n.traffic[l] = t
	}
	return t
}

func (n *network) passed(l Link, bytes int, late bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	t := n.of(l)
	t.Passed++
	t.Bytes += uint64(bytes)
	if late {
		t.Late++
	}
}

func (n *network) stopped(transfers []transfer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range transfers {
		n.of(t.Link).Stopped++
	}
}

// Shape replaces the conditions of all links, for data sent from now on. Links that are not in
// the map pass data without delay. A new connection requires both directions to be open. Shape
// does not undo Isolate.
func (c *Cluster) Shape(links map[Link]Shape) {
	c.net.change(func() { c.net.shaped = maps.Clone(links) })
}

// Traffic returns the counters of l, whether or not l has been shaped.
func (c *Cluster) Traffic(l Link) Traffic {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return *c.net.of(l)
}

// Isolate partitions the member p from all others, in both directions.
func (c *Cluster) Isolate(p *Process) {
	c.net.change(func() { c.net.isolated[p.Name] = true })
}

// Isolated reports whether p has been partitioned by Isolate.
func (c *Cluster) Isolated(p *Process) bool {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return c.net.isolated[p.Name]
}

// Heal undoes every Isolate and Shape. Data that was held back is delivered.
func (c *Cluster) Heal() {
	c.net.change(func() {
		clear(c.net.isolated)
		c.net.shaped = nil
	})
}
