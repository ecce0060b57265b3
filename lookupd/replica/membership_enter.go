package replica

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/status"

	"nsqraft/lookupd/peerpb"
)

const (
	// enterPause is waited between tries to form or join a cluster.
	enterPause = 200 * time.Millisecond
	// checkPause is waited between rounds of checkCluster.
	checkPause = 5 * time.Second
	// introTimeout bounds one question to a node that may not be there.
	introTimeout = time.Second
)

// entered reports whether this member is part of a cluster and knows which. The
// first alone is not enough: a leader replicates to whom it has just taken in
// before its answer is there, and a member that cannot name its cluster is
// refused by all others.
func (m *membership) entered() bool { return m.quorum.hasConfiguration() && m.store.cluster() != "" }

// initialKey is --initial-cluster in a form that can be compared.
func (m *membership) initialKey() string {
	var entries []string
	for _, id := range sortedIDs(m.initial) {
		entries = append(entries, id+"="+m.initial[id])
	}
	return strings.Join(entries, ",")
}

// idsOf returns what an initialKey says without the addresses.
func idsOf(initial string) string {
	var ids []string
	for entry := range strings.SplitSeq(initial, ",") {
		id, _, _ := strings.Cut(entry, "=")
		ids = append(ids, id)
	}
	return strings.Join(ids, ",")
}

// enter makes an empty node part of a cluster: one that runs already, by
// --join or because a member of --initial-cluster is in it, or a new one. It
// returns once this member is. An answer that got lost is asked for again.
func (m *membership) enter(ctx context.Context) {
	defer m.lacks.Store(nil)
	said := ""
	for ctx.Err() == nil && !m.entered() {
		err := m.tryEnter(ctx)
		if err != nil && ctx.Err() == nil && err.Error() != said {
			said = err.Error()
			lacks := said
			m.lacks.Store(&lacks)
			m.log.Info("not part of a cluster yet", "err", err)
		}
		sleep(ctx, enterPause)
	}
}

func (m *membership) tryEnter(ctx context.Context) error {
	switch m.opts.Join {
	case "":
	case joinWait:
		return m.awaitInvite(ctx)
	default:
		return m.joinVia(ctx, m.opts.Join)
	}
	if len(m.initial) == 0 {
		// Taken in by a cluster, and stopped before its answer was noted.
		return errors.New("this nsqlookupd was stopped while joining a cluster; restart it with --join")
	}
	others, silent := m.askInitialMembers(ctx)
	joined := ""     // a member that has come by --join, and cannot tell how its cluster was formed
	leaderless := "" // one that cannot take this member in now; after a recovery another one can
	for _, id := range sortedIDs(m.initial) {
		st := others[id]
		if st == nil || st.Empty {
			continue
		}
		// The cluster runs already, and this member is one of its first members
		// that has lost its disk. Anyone else has to say --join.
		switch idsOf(st.Initial) {
		case "":
			joined = id
		case idsOf(m.initialKey()): // some may have other addresses since
			if st.LeaderAddress != "" {
				return m.joinVia(ctx, m.initial[id])
			}
			leaderless = id
		default:
			return fmt.Errorf("%s belongs to a cluster that was formed with --initial-cluster %q, not %q; use --join to join that cluster", id, st.Initial, m.initialKey())
		}
	}
	if leaderless != "" {
		return m.joinVia(ctx, m.initial[leaderless])
	}
	if joined != "" {
		return fmt.Errorf("%s already belongs to a cluster, and no reachable member can confirm that it was formed with this --initial-cluster; use --join to join that cluster", joined)
	}
	for _, id := range sortedIDs(m.initial) {
		if err := silent[id]; err != nil {
			return fmt.Errorf("waiting for %s at %s (all members of --initial-cluster must be running to form the cluster): %s", id, m.initial[id], whySilent(err))
		}
	}
	if first := sortedIDs(m.initial)[0]; first != m.quorum.node {
		return fmt.Errorf("waiting for %s to form the cluster", first)
	}
	return m.form(ctx, others)
}

// checkCluster ends a member that has the data of one cluster and flags that
// point at another: it would go on in its old cluster, or for nothing, while
// its operator thinks that it is in the new one. It asks until everyone named
// has answered once. One stranger among the named is the stranger's mistake and
// only said; it takes the one that --join names, or a majority of
// --initial-cluster, and a member that hears of no leader but itself. It does not take one that
// was recovered: it has what is left, and who was started anew without it is in the wrong.
func (m *membership) checkCluster(ctx context.Context) {
	named, need := m.named()
	strangers := 0
	for len(named) > 0 && strangers < need && ctx.Err() == nil {
		for addr := range named {
			ask, cancel := context.WithTimeout(ctx, introTimeout)
			st, err := m.peers.askStatus(ask, addr)
			cancel()
			if err != nil {
				continue
			}
			delete(named, addr)
			own := m.store.cluster()
			switch {
			case st.Empty || st.Cluster == own:
			case m.lineage.replaced(st.Cluster):
				m.log.Warn("a member that was lost before the recovery is running again in the old cluster; restart it with an empty --data-path to join this cluster", "address", addr)
			case m.leftBehind(st):
			default:
				strangers++
				m.log.Error("a member listed in --initial-cluster or --join belongs to another cluster", "address", addr, "its", st.Cluster, "ours", own)
			}
		}
		if strangers < need {
			sleep(ctx, checkPause)
		}
	}
	if strangers >= need && m.store.former() == "" && ctx.Err() == nil && !m.hearsOfLeader(ctx) {
		m.fatal(fmt.Errorf("the data directory belongs to cluster %s, but --initial-cluster or --join points to another cluster; use the correct --data-path, or an empty one to join that cluster", m.store.cluster()))
	}
}

// named returns the addresses of other members in the flags, and how many of them
// tell which cluster is meant.
func (m *membership) named() (addresses map[string]bool, need int) {
	addresses = make(map[string]bool)
	if m.opts.Join == joinWait {
		return addresses, 1
	}
	if m.opts.Join != "" {
		addresses[m.opts.Join] = true
		return addresses, 1
	}
	for id, addr := range m.initial {
		if id != m.quorum.node {
			addresses[addr] = true
		}
	}
	return addresses, len(m.initial)/2 + 1
}

// hearsOfLeader waits for another member to lead, as long as this member would
// wait for one before it serves what it has.
func (m *membership) hearsOfLeader(ctx context.Context) bool {
	if len(m.quorum.servers()) == 1 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, m.opts.ServeStaleAfter)
	defer cancel()
	for {
		_, changed := m.quorum.knownLeader()
		if _, leader := m.quorum.raft.LeaderWithID(); leader != "" && leader != m.quorum.self {
			return true
		}
		if m.quorum.leads() { // with the votes of others
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// askInitialMembers returns the status of each other initial member that answers, and why
// the rest does not.
func (m *membership) askInitialMembers(ctx context.Context) (answers map[string]*peerpb.StatusResponse, silent map[string]error) {
	ctx, cancel := context.WithTimeout(ctx, introTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	answers, silent = make(map[string]*peerpb.StatusResponse), make(map[string]error)
	for id, addr := range m.initial {
		if id == m.quorum.node {
			continue
		}
		wg.Go(func() {
			st, err := m.peers.askStatus(ctx, addr)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent[id] = err
				return
			}
			answers[id] = st
		})
	}
	wg.Wait()
	return answers, silent
}

// form begins the cluster. Only the first of the initial members does, only
// while all the others are there, empty, and of the same opinion about who
// belongs to it: so it can be done once and from one side only.
func (m *membership) form(ctx context.Context, others map[string]*peerpb.StatusResponse) error {
	servers := []raft.Server{{ID: m.quorum.self, Address: raft.ServerAddress(m.opts.address())}}
	for _, id := range sortedIDs(m.initial) {
		st, ok := others[id]
		if !ok {
			continue
		}
		if st.Node != id {
			return fmt.Errorf("the nsqlookupd at %s has member ID %s, but --initial-cluster lists it as %s", m.initial[id], st.Node, id)
		}
		if st.Initial != m.initialKey() {
			return fmt.Errorf("%s was started with --initial-cluster %q, but this member with %q", id, st.Initial, m.initialKey())
		}
		servers = append(servers, raft.Server{ID: serverID(st.Node, st.Instance), Address: raft.ServerAddress(m.initial[id])})
	}
	cluster := m.store.ownCluster()
	if err := m.store.setCluster(cluster); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	for id := range others {
		err := m.peers.introduce(ctx, m.initial[id], func(c peerpb.IntroductionClient) error {
			_, err := c.Form(ctx, &peerpb.FormRequest{Cluster: cluster, Initial: m.initialKey()})
			return err
		})
		if err != nil {
			return fmt.Errorf("form the cluster with %s: %w", id, err)
		}
	}
	if err := m.configuration.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	m.log.Info("formed the cluster", "cluster", cluster, "members", m.initialKey())
	return nil
}

// acceptForm makes this member part of the cluster that another initial member
// is forming. A cluster id from an attempt that came to nothing may be
// replaced: as long as the log is empty nothing was promised to anyone.
func (m *membership) acceptForm(req *peerpb.FormRequest) error {
	switch {
	case len(m.initial) == 0 || req.Initial != m.initialKey():
		return fmt.Errorf("%w: this member was started with --initial-cluster %q, not %q", ErrRejected, m.initialKey(), req.Initial)
	case m.quorum.raft.LastIndex() > 0:
		return fmt.Errorf("%w: this member already belongs to cluster %s", ErrRejected, m.store.cluster())
	case req.Cluster == "":
		return fmt.Errorf("%w: the request has no cluster ID", ErrRejected)
	}
	return m.store.setCluster(req.Cluster)
}

// joinVia asks the leader of the cluster that the node at addr is in to take
// this one in.
func (m *membership) joinVia(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*joinTimeout)
	defer cancel()
	st, err := m.peers.askStatus(ctx, addr)
	if err != nil {
		return fmt.Errorf("join via %s: %s", addr, whySilent(err))
	}
	if st.Out != "" {
		return fmt.Errorf("join via %s: %s is no longer a member: %s; use the address of another member", addr, st.Node, st.Out)
	}
	if st.LeaderAddress == "" {
		return fmt.Errorf("join via %s: the cluster currently has no leader", addr)
	}
	var resp *peerpb.JoinResponse
	err = m.peers.introduce(ctx, st.LeaderAddress, func(c peerpb.IntroductionClient) error {
		resp, err = c.Join(ctx, &peerpb.JoinRequest{Node: m.quorum.node, Instance: m.quorum.instance, Address: m.opts.address()})
		return err
	})
	if err != nil {
		return &refusedJoin{st.LeaderAddress, err}
	}
	if err := m.lineage.merge(ctx, st.Lineage); err != nil {
		return err
	}
	return m.store.setCluster(resp.Cluster)
}

// A refusedJoin says what the leader at via said, without gRPC's words for it.
type refusedJoin struct {
	via string
	err error
}

func (e *refusedJoin) Error() string {
	return "join via " + e.via + ": " + status.Convert(e.err).Message()
}
func (e *refusedJoin) Unwrap() error { return e.err }
