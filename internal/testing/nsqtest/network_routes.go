package nsqtest

import (
	"slices"
	"time"
)

// packetSize is the most bytes that arrive together on a network with jitter.
const packetSize = 16 << 10

// A Route is one direction between two hosts. Its faults can overlap: each lasts until its own undo
// function is called, regardless of Heal.
type Route struct{ From, To string }

func (r Route) reverse() Route { return Route{r.To, r.From} }

// A routeFault limits each connection to rate bytes per second. A rate of 0 cuts the route.
type routeFault struct{ rate int }

// CutRoutes holds back the data on the routes. Dials between their hosts block in both directions.
func (n *Network) CutRoutes(routes ...Route) (undo func()) { return n.SlowRoutes(0, routes...) }

// SlowRoutes limits each connection on the routes to rate bytes per second.
func (n *Network) SlowRoutes(rate int, routes ...Route) (undo func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	fault := &routeFault{rate}
	for _, r := range routes {
		n.faults[r] = append(n.faults[r], fault)
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		for r, faults := range n.faults {
			n.faults[r] = slices.DeleteFunc(faults, func(f *routeFault) bool { return f == fault })
		}
		for c := range n.conns {
			c.arriveLocked()
		}
		n.notifyLocked()
	}
}

// IsCut reports whether CutRoutes holds back the data on a route.
func (n *Network) IsCut(r Route) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.isCutLocked(r)
}

func (n *Network) isCutLocked(r Route) bool {
	return slices.ContainsFunc(n.faults[r], func(f *routeFault) bool { return f.rate == 0 })
}

// Reset immediately resets both ends of the connections between the hosts of a route.
func (n *Network) Reset(r Route) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.inbound() == r || c.inbound() == r.reverse() {
			c.resetLocked()
		}
	}
}

// Jitter splits later writes into packets, and adds a result of delay to the latency of each. The bytes
// of a connection stay in order. Calls of delay are not concurrent, and must not use the network.
func (n *Network) Jitter(delay func() time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.jitter = delay
}

// routeDelayLocked returns the delay that SlowRoutes and Jitter add to bytes that are sent to c now.
func (c *conn) routeDelayLocked(bytes int) (delay time.Duration) {
	for _, f := range c.net.faults[c.inbound()] {
		if f.rate > 0 {
			delay = max(delay, time.Duration(bytes)*time.Second/time.Duration(f.rate))
		}
	}
	if delay > 0 {
		delay += max(0, time.Until(c.busy))
		c.busy = time.Now().Add(delay)
	}
	if c.net.jitter != nil {
		delay += c.net.jitter()
	}
	return delay
}
