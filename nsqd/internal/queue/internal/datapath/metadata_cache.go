package datapath

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
)

// A metadataCache holds the JSON encoding of each durable topic, so that a write of nsqd.dat encodes and
// locks only the topics that have changed.
//
// Invariant: a topic's entry equals the encoding of TopicSource.Saved, unless its name is in stale. The build tag
// "invariants" checks this at each refresh.
//
// Only invalidate is safe for concurrent use. The other methods require Metadata.writing.
type metadataCache struct {
	source  TopicSource    // read-only
	entries []encodedTopic // sorted by name

	mu    sync.Mutex // no other lock is taken under it
	stale map[string]struct{}
}

// An encodedTopic is one element of "topics" in nsqd.dat.
type encodedTopic struct {
	name string
	json []byte // nil if there is no such topic
}

// invalidate records that the named durable topic was created, changed or deleted.
func (c *metadataCache) invalidate(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stale == nil {
		c.stale = make(map[string]struct{})
	}
	c.stale[name] = struct{}{}
}

// refresh updates the entries of all topics that were invalidated before the call.
func (c *metadataCache) refresh() error {
	c.mu.Lock()
	stale := c.stale
	c.stale = nil
	c.mu.Unlock()
	changes := make([]encodedTopic, 0, len(stale))
	for _, name := range slices.Sorted(maps.Keys(stale)) {
		b, err := c.encode(name)
		if err != nil {
			for name := range stale {
				c.invalidate(name)
			}
			return err
		}
		changes = append(changes, encodedTopic{name, b})
	}
	c.apply(changes)
	c.check()
	return nil
}

// encode returns the current encoding of the named topic, or nil if it does not exist.
func (c *metadataCache) encode(name string) ([]byte, error) {
	saved, exists := c.source.Saved(name)
	if !exists {
		return nil, nil
	}
	return json.Marshal(saved)
}

// apply replaces, removes and adds entries. changes is sorted by name. Its removals and its additions each
// take one pass over the entries.
func (c *metadataCache) apply(changes []encodedTopic) {
	var added []encodedTopic
	removed := false
	for _, e := range changes {
		if i, found := searchEncoded(c.entries, e.name); found {
			c.entries[i] = e
			removed = removed || e.json == nil
		} else if e.json != nil {
			added = append(added, e)
		}
	}
	if removed {
		c.entries = slices.DeleteFunc(c.entries, func(e encodedTopic) bool { return e.json == nil })
	}
	unmoved := len(c.entries)
	c.entries = append(c.entries, added...)
	for before, e := range slices.Backward(added) {
		i, _ := searchEncoded(c.entries[:unmoved], e.name)
		copy(c.entries[i+before+1:], c.entries[i:unmoved])
		c.entries[i+before] = e
		unmoved = i
	}
}

func searchEncoded(entries []encodedTopic, name string) (index int, found bool) {
	return slices.BinarySearchFunc(entries, name, func(e encodedTopic, name string) int { return strings.Compare(e.name, name) })
}

// appendArray appends the entries to b as a JSON array.
func (c *metadataCache) appendArray(b []byte) []byte {
	b = append(b, '[')
	for i, e := range c.entries {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, e.json...)
	}
	return append(b, ']')
}
