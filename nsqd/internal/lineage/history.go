package lineage

import (
	"math/rand/v2"
	"os"
	"slices"
	"sync"
)

// A History lists the spans that a primary can account for. It is safe for concurrent use.
//
// Its methods return no errors: a history that cannot be written is removed, so the next
// process accounts for nothing and replicas keep their messages.
type History struct {
	path    string
	writing sync.Mutex // orders writes of the file; taken before mu

	mu       sync.Mutex
	spans    Spans
	position uint64
	seal     uint64 // 0 while the primary runs
}

// Open loads the history at path. fingerprint is a non-zero summary of the primary's files.
// The history is discarded if Close stored a different one.
func Open(path string, fingerprint uint64) *History {
	h := &History{path: path, position: rand.Uint64() >> 1}
	spans, seal := load(path)
	switch seal {
	case fingerprint:
		h.spans = spans
	case 0:
		for _, s := range spans {
			s.Crashed = true
			h.spans = append(h.spans, s)
		}
	}
	h.save(true)
	return h
}

// Spans returns a copy of the history.
func (h *History) Spans() Spans {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.spans)
}

// Advance returns the next position after writing it to the file, without a sync.
func (h *History) Advance() uint64 {
	h.mu.Lock()
	next := h.position + 1
	if n := len(h.spans); n > 0 && h.spans[n-1].Last == h.position {
		h.spans[n-1].Last = next
	} else {
		h.spans = append(h.spans[max(0, n+1-maxSpans):], Span{First: next, Last: next})
	}
	h.position = next
	h.mu.Unlock()
	h.save(false)
	return next
}

// Reset discards the history because the primary may have lost messages.
func (h *History) Reset() {
	h.mu.Lock()
	changed := len(h.spans) > 0
	h.spans = nil
	h.mu.Unlock()
	if changed {
		h.save(true)
	}
}

// Close records a graceful exit that left files with the given fingerprint.
func (h *History) Close(fingerprint uint64) {
	h.mu.Lock()
	h.seal = fingerprint
	h.mu.Unlock()
	h.save(true)
}

func (h *History) save(sync bool) {
	h.writing.Lock()
	defer h.writing.Unlock()
	h.mu.Lock()
	spans, seal := slices.Clone(h.spans), h.seal
	h.mu.Unlock()
	if store(h.path, spans, seal, sync) != nil {
		os.Remove(h.path)
	}
}
