package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/cadence"
)

// maxHold is how long after its last transmission an identical request is sent in any case.
const maxHold = 5 * time.Second

// idleHolds suspends Raft's replication goroutines while there is nothing to replicate.
//
// Each of them wakes every few milliseconds to propagate the commit index, and Raft cannot change that
// interval at run time. Once a peer has acknowledged that the whole log is committed, only a new entry
// can change the request. The transport therefore holds the next request until the log grows.
//
// A hold also ends when a heartbeat is late or fails, and the request is then sent. It takes another
// connection than the heartbeat, so that one lost packet causes no election. It also gives the commit
// index to a restarted peer, and shows Raft a later term, which it ignores in heartbeat responses.
type idleHolds struct {
	mu    sync.Mutex // a leaf
	peers map[raft.ServerID]*hold
}

// A hold is one suspended request.
type hold struct {
	term     uint64
	until    time.Time     // the latest end
	overdue  *time.Timer   // fires when the request must be sent
	released chan struct{} // closed when the request is outdated
}

// begin registers a hold of term for the peer id. It is overdue after first, and at until in any case.
func (h *idleHolds) begin(id raft.ServerID, term uint64, first time.Duration, until time.Time) *hold {
	held := &hold{term: term, until: until, overdue: time.NewTimer(min(first, time.Until(until))), released: make(chan struct{})}
	h.mu.Lock()
	defer h.mu.Unlock()
	if earlier := h.peers[id]; earlier != nil {
		close(earlier.released)
	}
	h.peers[id] = held
	return held
}

func (h *idleHolds) end(id raft.ServerID, held *hold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	held.overdue.Stop()
	if h.peers[id] == held {
		delete(h.peers, id)
	}
}

// postpone makes the hold of term for the peer id, if there is one, overdue after d.
func (h *idleHolds) postpone(id raft.ServerID, term uint64, d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if held := h.peers[id]; held != nil && held.term == term {
		held.overdue.Reset(min(d, time.Until(held.until)))
	}
}

// expire makes the hold for the peer id, if there is one, overdue immediately.
func (h *idleHolds) expire(id raft.ServerID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if held := h.peers[id]; held != nil {
		held.until = time.Now()
		held.overdue.Reset(0)
	}
}

// releaseAll ends all holds without sending their requests.
func (h *idleHolds) releaseAll() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, held := range h.peers {
		close(held.released)
	}
	clear(h.peers)
}

// has reports whether a request to the peer id is being held.
func (h *idleHolds) has(id raft.ServerID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.peers[id] != nil
}

// silenceLeft returns how much longer a hold may last if the peer has been silent for the given time.
// The hold ends with the second beat of the silence, when the heartbeat of the first is late. Its timer
// thus needs no wake-up of its own: the runtime may wake at a timer's old time even after a Reset.
func (t *Transport) silenceLeft(silent time.Duration) time.Duration {
	beat := t.beatInterval()
	if beat == 0 {
		return 0
	}
	next := cadence.Until(beat)
	missed := (silent + next - 1) / beat // beats since the silence began
	return next + (1-missed)*beat
}

// holdIfIdle waits while req cannot tell the peer id anything new; see idleHolds. If req has become
// outdated meanwhile, it returns the peer's earlier response and true. The peer has then accepted
// this leader within two beats. Otherwise the caller must handle req as usual.
func (t *Transport) holdIfIdle(id raft.ServerID, req *raft.AppendEntriesRequest) (resp raft.AppendEntriesResponse, outdated bool) {
	last, ok := t.ackCache.acknowledged(id, req)
	if !ok || req.LeaderCommitIndex != req.PrevLogEntry || t.gate.store == nil {
		return resp, false
	}
	contact, _ := t.Contact(id)
	left := t.silenceLeft(time.Since(contact.At))
	if left <= 0 {
		return resp, false
	}
	held := t.holds.begin(id, req.Term, left, last.sent.Add(maxHold))
	defer t.holds.end(id, held)
	// The checks follow begin, so that no change is missed.
	end, grows := t.gate.store.tail.watch()
	if _, ok := t.ackCache.acknowledged(id, req); !ok || end != req.PrevLogEntry || !t.replicates(id, req.Term) {
		return resp, false
	}
	select {
	case <-held.overdue.C:
		return resp, false
	case <-grows:
	case <-held.released:
	case <-t.done:
	}
	return last.resp, true
}

// recordOutcome extends or ends the hold for the peer id after a request of term, which the peer has
// accepted or not.
func (t *Transport) recordOutcome(id raft.ServerID, term uint64, accepted bool) {
	if accepted {
		t.holds.postpone(id, term, t.silenceLeft(0))
		return
	}
	t.ackCache.forget(id)
	t.holds.expire(id)
}
