//go:build invariants

package queue

import (
	"bytes"
	"fmt"
	"sync"
)

// visitsPerUnlock bounds the average cost of the checks. A queue with fewer entries is checked at every
// Unlock, and a longer one less often.
const visitsPerUnlock = 64

// A checkedMutex guards a topic or a channel, and checks its invariants.
type checkedMutex struct {
	sync.Mutex
	check func() (visited int, err error)
	skip  int // calls of Unlock before the next check
}

// checkOnUnlock makes mu call check before it is released. mu must not be in use yet.
func checkOnUnlock(mu *queueMutex, check func() (visited int, err error)) { mu.check = check }

// Unlock releases the mutex. It panics if an invariant is violated.
func (mu *checkedMutex) Unlock() {
	defer mu.Mutex.Unlock()
	if mu.skip > 0 {
		mu.skip--
		return
	}
	visited, err := mu.check()
	if err != nil {
		panic("invariant violated: " + err.Error())
	}
	mu.skip = visited / visitsPerUnlock
}

// checkMetadataCache compares c with a fresh encoding of all topics. It panics if c has missed a change.
func checkMetadataCache(c *metadataCache) {
	cached := make(map[string][]byte)
	for _, t := range c.table.sorted() {
		if !t.ephemeral {
			cached[t.name] = nil
		}
	}
	for _, e := range c.entries {
		cached[e.name] = e.json
	}
	for name, old := range cached {
		fresh, err := c.encode(name)
		c.mu.Lock()
		_, stale := c.stale[name] // read last, so that it covers a concurrent change
		c.mu.Unlock()
		if err == nil && !stale && !bytes.Equal(old, fresh) {
			panic(fmt.Sprintf("invariant violated: nsqd.dat would list topic %s as %#q instead of %#q", name, old, fresh))
		}
	}
}
