package api

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
)

// suspectsLifetime is how long lookups reuse a result of Sessions.Suspects.
const suspectsLifetime = 500 * time.Millisecond

// A suspectSet holds the nsqds that may be down. It is immutable.
//
// Lookups list those nsqds last. go-nsq connects in the listed order, and waits a minute for a frozen
// nsqd before it tries the next one.
type suspectSet struct {
	producers map[string]bool // by ProducerID
	version   uint64          // changes whenever producers does
	computed  time.Time
}

// list returns the nsqds for a response: the suspects last, and otherwise in the given order.
func (s *suspectSet) list(nsqds []*fsmpb.Producer) []cluster.NSQD {
	listed := make([]cluster.NSQD, 0, len(nsqds))
	var last []cluster.NSQD
	for _, p := range nsqds {
		if len(s.producers) > 0 && s.producers[fsm.ProducerID(p)] {
			last = append(last, listedNSQD(p))
		} else {
			listed = append(listed, listedNSQD(p))
		}
	}
	return append(listed, last...)
}

// A suspectCache holds the latest suspectSet. The zero value is empty.
type suspectCache struct {
	latest atomic.Pointer[suspectSet]
	mu     sync.Mutex // held while computing, so that one request does it for all
}

// suspects returns the nsqds that were suspected at most suspectsLifetime ago.
func (s *Server) suspects() *suspectSet {
	c := &s.suspectCache
	if set := c.latest.Load(); set != nil && time.Since(set.computed) < suspectsLifetime {
		return set
	}
	view := s.stateFor(&query{merged: true}).View
	c.mu.Lock()
	defer c.mu.Unlock()
	previous := c.latest.Load()
	if previous == nil {
		previous = new(suspectSet)
	}
	if time.Since(previous.computed) < suspectsLifetime {
		return previous
	}
	set := &suspectSet{producers: s.sessions.Suspects(view), version: previous.version, computed: time.Now()}
	if !maps.Equal(set.producers, previous.producers) {
		set.version++
	}
	c.latest.Store(set)
	return set
}
