package replica

import "sync"

// hashHistory stores the registry's hash at recent indexes, so that members that are a few
// entries apart can be compared at a common index.
type hashHistory struct {
	mu     sync.Mutex
	recent [4096]struct{ index, hash uint64 }
	differ map[string]bool // by node ID: whether the last comparison found a difference
}

func (h *hashHistory) record(index, hash uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recent[index%uint64(len(h.recent))] = struct{ index, hash uint64 }{index, hash}
}

// at returns the local hash at index, if the history still has it.
func (h *hashHistory) at(index uint64) (hash uint64, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	own := h.recent[index%uint64(len(h.recent))]
	return own.hash, own.index == index && index != 0
}

// compare reports whether node's hash at index differs from the local one, and whether that
// result has changed since the last comparison. If the history lacks index, both are false: an
// earlier result may describe an instance that has since been replaced.
func (h *hashHistory) compare(node string, index, hash uint64) (differs, news bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	own := h.recent[index%uint64(len(h.recent))]
	if own.index != index || index == 0 {
		return false, false
	}
	was := h.differ[node]
	if h.differ == nil {
		h.differ = make(map[string]bool)
	}
	h.differ[node] = own.hash != hash
	return h.differ[node], was != h.differ[node]
}

// mismatches returns the number of members whose last comparison found a difference.
func (h *hashHistory) mismatches() (count int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, differs := range h.differ {
		if differs {
			count++
		}
	}
	return count
}
