package replica

import (
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/raftguard"
)

// A guardedConfiguration announces possible address changes to the transport. The caller must
// wait for each future that it returns.
type guardedConfiguration struct {
	*raft.Raft
	transport *raftguard.Transport
}

func (c guardedConfiguration) AddVoter(id raft.ServerID, address raft.ServerAddress, previous uint64, timeout time.Duration) raft.Future {
	done := c.transport.ChangingAddress(id, address)
	return callbackFuture{c.Raft.AddVoter(id, address, previous, timeout), done}
}

func (c guardedConfiguration) AddNonvoter(
	id raft.ServerID, address raft.ServerAddress, previous uint64, timeout time.Duration,
) raft.Future {
	done := c.transport.ChangingAddress(id, address)
	return callbackFuture{c.Raft.AddNonvoter(id, address, previous, timeout), done}
}
