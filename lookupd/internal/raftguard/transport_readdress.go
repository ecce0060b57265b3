package raftguard

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// settleLimit bounds the wait for a replication goroutine that stopped with its leader's term.
const settleLimit = 100 * time.Millisecond

var errReaddressed = errors.New("the address of the peer is being changed")

// addressChanges avoids a data race in Raft. After a successful AppendEntries, a replication
// goroutine reads its peer without the lock under which an address change writes it (#681).
// Therefore no request to the old address succeeds while the address changes.
type addressChanges struct {
	mu        sync.Mutex
	changing  map[raft.ServerID]raft.ServerAddress // the new address
	succeeded map[raft.ServerID]raft.ServerAddress // target of a result that Raft may be processing
}

// ChangingAddress must precede a configuration change that may give the server id a new address.
// The caller calls done when that change has completed or failed.
func (t *Transport) ChangingAddress(id raft.ServerID, address raft.ServerAddress) (done func()) {
	c := &t.addresses
	c.mu.Lock()
	c.changing[id] = address
	c.mu.Unlock()
	for began := time.Now(); c.processing(id, address) && time.Since(began) < settleLimit; {
		time.Sleep(time.Millisecond)
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.changing, id)
	}
}

// processing reports whether Raft may be processing a result from an address other than address.
func (c *addressChanges) processing(id raft.ServerID, address raft.ServerAddress) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	target, ok := c.succeeded[id]
	return ok && target != address
}

// begin records the start of a request, which shows that Raft has processed the previous result.
func (c *addressChanges) begin(id raft.ServerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.succeeded, id)
}

// succeed returns nil if a successful result from target may be returned to Raft.
func (c *addressChanges) succeed(id raft.ServerID, target raft.ServerAddress) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if address, ok := c.changing[id]; ok && address != target {
		return errReaddressed
	}
	c.succeeded[id] = target
	return nil
}
