package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/peerpb"
)

// comparisonInterval is the pause between the rounds of a comparison while a mismatch remains.
const comparisonInterval = time.Second

var (
	// errDiverged is the leader's response to the renewal of a member whose registry has diverged. The
	// receiver verifies it before it exits.
	errDiverged = errors.New("the leader's registry differs at the same log index")
	// errComparing keeps a member that may have diverged from becoming ready.
	errComparing = errors.New("the leader's registry differs at the same log index; the members are comparing their registries")
)

// A mismatch is the state of another member whose registry differs from the local one.
type mismatch uint8

const (
	mismatchUnpolled  mismatch = iota + 1 // it has not taken part in the last round
	mismatchUndecided                     // no majority contradicts it
	mismatchOutvoted
)

// A comparison stops this member if its registry has diverged from that of a majority.
//
// Two hashes that differ do not show which member is wrong, and the leader is no more reliable than a
// follower. A mismatch therefore starts rounds that collect the hashes of all members. A healthy cluster
// runs no rounds.
type comparison struct {
	// Read-only.
	quorum *quorum
	local  *localRegistry
	ask    func(context.Context, []raft.Server, *peerpb.StatusRequest) []memberResponse
	fatal  func(error)
	log    hclog.Logger
	wake   chan struct{} // holds one element if a round is due

	mu         sync.Mutex // a leaf
	mismatches map[raft.ServerID]mismatch
}

// run runs the rounds until ctx is done or this member is outvoted.
func (c *comparison) run(ctx context.Context) {
	var again <-chan time.Time
	for {
		select {
		case <-c.wake:
		case <-again:
		case <-ctx.Done():
			return
		}
		poll := c.poll(ctx)
		if index, outvoted := poll.outvoted(c.quorum.self); outvoted {
			c.fatal(fmt.Errorf("this member's registry differs from that of a majority of the members at log index %d: "+
				"its data is corrupt, or %s; %s", index, oldCopyCause, divergedAdvice))
			return
		}
		c.conclude(poll)
		if len(c.differing()) > 0 {
			again = time.After(comparisonInterval)
		}
	}
}

// request makes run start a round.
func (c *comparison) request() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// poll collects the hashes of all members. It first asks for their applied indexes, and then for their
// hashes at all those indexes, so that members that lag have an index in common with the others.
func (c *comparison) poll(ctx context.Context) hashPoll {
	poll := hashPoll{voters: c.quorum.voterIDs(), hashes: make(map[raft.ServerID]registryHashes)}
	peers := c.quorum.linkPeers()
	indexes := []uint64{c.local.view().Index()}
	var responding []raft.Server
	for i, st := range c.ask(ctx, peers, &peerpb.StatusRequest{}) {
		if st.StatusResponse != nil {
			poll.hashes[peers[i].ID] = registryHashes{st.AppliedIndex: st.Hash}
			responding = append(responding, peers[i])
			indexes = append(indexes, st.AppliedIndex)
		}
	}
	own := c.hashesAt(indexes)
	poll.hashes[c.quorum.self] = own
	for i, st := range c.ask(ctx, responding, &peerpb.StatusRequest{Server: string(c.quorum.self), Hashes: own}) {
		maps.Copy(poll.hashes[responding[i].ID], st.GetHashes())
	}
	return poll
}

// handlePoll compares the hashes in a status request, and returns the local ones at the same indexes.
func (c *comparison) handlePoll(req *peerpb.StatusRequest) registryHashes {
	c.compare(raft.ServerID(req.Server), req.Hashes)
	return c.hashesAt(slices.Collect(maps.Keys(req.Hashes)))
}

// hashesAt returns the local hashes at those of the indexes for which they are known.
func (c *comparison) hashesAt(indexes []uint64) registryHashes {
	hashes := make(registryHashes)
	for _, index := range indexes {
		if hash, ok := c.local.hashAt(index); ok {
			hashes[index] = hash
		}
	}
	return hashes
}

// compare compares the hashes of member id with the local ones at their newest common index, and records
// the result. It returns 0 if they are equal or have no common index. A new mismatch starts a round.
func (c *comparison) compare(id raft.ServerID, theirs registryHashes) mismatch {
	for _, index := range theirs.newestFirst() {
		own, ok := c.local.hashAt(index)
		if !ok {
			continue
		}
		state, isNew := c.record(id, own != theirs[index])
		if isNew {
			c.log.Error("this member and another member have different registries at the same log index; "+
				"the member that a quorum contradicts will exit; "+
				"if none exits, start the stopped members with their existing data",
				"member", nodeOf(id), "index", index)
			c.request()
		}
		return state
	}
	return 0
}

// record records whether the registry of member id differs. A known mismatch keeps its state, which only a
// round can change.
func (c *comparison) record(id raft.ServerID, differs bool) (state mismatch, isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !differs:
		delete(c.mismatches, id)
	case c.mismatches[id] == 0:
		c.mismatches[id] = mismatchUnpolled
		isNew = true
	}
	return c.mismatches[id], isNew
}

// conclude records the result of a round for the other members. The mismatch of a member that has exited
// remains until that member is replaced or removed.
func (c *comparison) conclude(poll hashPoll) {
	peers := c.quorum.linkPeers()
	for _, s := range peers {
		c.compare(s.ID, poll.hashes[s.ID])
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.mismatches {
		_, outvoted := poll.outvoted(id)
		switch {
		case !slices.ContainsFunc(peers, func(s raft.Server) bool { return s.ID == id }):
			delete(c.mismatches, id)
		case poll.hashes[id] == nil:
			c.mismatches[id] = mismatchUnpolled
		case outvoted:
			c.mismatches[id] = mismatchOutvoted
		default:
			c.mismatches[id] = mismatchUndecided
		}
	}
}

// checkRenewal compares the hash in a renewal, and returns the error with which the leader refuses it.
// Without a majority, both members continue.
func (c *comparison) checkRenewal(req *peerpb.RenewRequest) error {
	switch c.compare(raft.ServerID(req.Server), registryHashes{req.Applied: req.Hash}) {
	case mismatchUnpolled:
		c.request()
		return errComparing
	case mismatchOutvoted:
		return errDiverged
	}
	return nil
}

// differing returns the sorted node IDs of the members whose registry differed at the last comparison.
func (c *comparison) differing() (nodes []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.mismatches {
		nodes = append(nodes, nodeOf(id))
	}
	slices.Sort(nodes)
	return nodes
}
