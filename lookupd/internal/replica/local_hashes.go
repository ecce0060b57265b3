package replica

import "sync"

// hashHistory stores the registry's hash at recent indexes, so that members that are a few
// entries apart can be compared at a common index.
type hashHistory struct {
	mu     sync.Mutex
	recent [4096]struct{ index, hash uint64 }
}

func (h *hashHistory) record(index, hash uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recent[index%uint64(len(h.recent))] = struct{ index, hash uint64 }{index, hash}
}

// hashAt returns the hash that the registry had at index, if that is still known.
func (r *localRegistry) hashAt(index uint64) (hash uint64, ok bool) {
	if v := r.view(); v.Index() == index {
		return v.Hash(), true // the history lacks the index of a snapshot that was loaded at startup
	}
	h := &r.hashes
	h.mu.Lock()
	defer h.mu.Unlock()
	own := h.recent[index%uint64(len(h.recent))]
	return own.hash, own.index == index && index != 0
}
