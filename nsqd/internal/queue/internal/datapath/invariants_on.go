//go:build invariants

package datapath

import (
	"bytes"
	"fmt"
)

// check compares c with a fresh encoding of all topics. It panics if c has missed a change.
func (c *metadataCache) check() {
	cached := make(map[string][]byte)
	for _, name := range c.source.DurableNames() {
		cached[name] = nil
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
