package datadir

import (
	"slices"
	"sync"
	"time"
)

// longestCall is the age from which a call is stalled although others complete, as on a device that
// has lost one request.
const longestCall = 30 * time.Second

// Calls records the running calls of one kind. The zero value is ready to use. It is safe for concurrent use.
type Calls struct {
	mu       sync.Mutex
	epoch    time.Time // the first call; an offset from it takes only one clock to read
	running  []Call    // the oldest first
	progress time.Duration
}

// A Call is the result of Calls.Begin.
type Call struct{ began time.Duration }

// Begin records the start of a call.
func (c *Calls) Begin() Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.epoch.IsZero() {
		c.epoch = time.Now()
	}
	call := Call{time.Since(c.epoch)}
	c.running = append(c.running, call)
	return call
}

// End records that the call has returned, and returns its duration.
func (c *Calls) End(call Call) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(call)
	c.progress = time.Since(c.epoch)
	return c.progress - call.began
}

// Forget is End for a call whose return does not show that other calls make progress.
func (c *Calls) Forget(call Call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(call)
}

func (c *Calls) removeLocked(call Call) {
	i := slices.Index(c.running, call)
	c.running = slices.Delete(c.running, i, i+1)
}

// Stall returns for how long a call has been running while none has ended, or the age of a call that has
// reached longestCall. It is 0 without a running call.
func (c *Calls) Stall() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.running) == 0 {
		return 0
	}
	now := time.Since(c.epoch)
	age := now - c.running[0].began
	if age >= longestCall {
		return age
	}
	return min(age, now-c.progress)
}
