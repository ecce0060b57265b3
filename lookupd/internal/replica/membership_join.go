package replica

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/status"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/dial"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/peernet"
)

const (
	// joinRetryInterval is the delay between attempts to form or join a cluster.
	joinRetryInterval = 200 * time.Millisecond
	// clusterCheckInterval is the delay between rounds of checkCluster.
	clusterCheckInterval = 5 * time.Second
	// introTimeout limits one request to a node that may be unreachable.
	introTimeout = time.Second
)

// joined reports whether this member has both a Raft configuration and a cluster ID. The
// configuration alone is not enough: the leader replicates to a new member before the join
// response arrives, and peers reject a member without the cluster ID.
func (m *membership) joined() bool { return m.quorum.hasConfiguration() && m.store.ClusterID() != "" }

// initialKey returns --initial-cluster in a canonical form for comparison.
func (m *membership) initialKey() string {
	var entries []string
	for _, id := range sortedIDs(m.initial) {
		entries = append(entries, id+"="+m.initial[id])
	}
	return strings.Join(entries, ",")
}

// idsOf returns the comma-separated node IDs of an initialKey.
func idsOf(initial string) string {
	var ids []string
	for entry := range strings.SplitSeq(initial, ",") {
		id, _, _ := strings.Cut(entry, "=")
		ids = append(ids, id)
	}
	return strings.Join(ids, ",")
}

// joinOrBootstrap retries until this empty node is part of a cluster or ctx is done. The node joins a
// running cluster through --join or through a member of --initial-cluster, or else forms a new
// one. A request whose response was lost is repeated.
func (m *membership) joinOrBootstrap(ctx context.Context) {
	defer m.joinProblem.Store(nil)
	lastProblem := ""
	for ctx.Err() == nil && !m.joined() {
		err := m.tryJoinOrBootstrap(ctx)
		if err != nil && ctx.Err() == nil && err.Error() != lastProblem {
			lastProblem = err.Error()
			m.joinProblem.Store(new(lastProblem))
			m.log.Info("not part of a cluster yet", "err", err)
		}
		sleep(ctx, joinRetryInterval)
	}
}

// tryJoinOrBootstrap is one attempt of joinOrBootstrap. Its error tells the operator what the node is waiting
// for.
//
// With --initial-cluster, an empty node cannot tell a first start from the loss of its disk, so it asks the
// other initial members. If any of them has data, the cluster exists, and the node may only join it. A new
// cluster is formed only if all of them respond and are empty.
func (m *membership) tryJoinOrBootstrap(ctx context.Context) error {
	switch m.opts.Join {
	case "": // --initial-cluster decides, below
	case joinWait: // an operator adds this node with POST /cluster/add
		return m.awaitInvite(ctx)
	default:
		return m.joinVia(ctx, m.opts.joinAddresses()...)
	}
	if len(m.initial) == 0 {
		// Without --join and --initial-cluster, an empty node forms its own cluster at startup, and does not get here.
		// This node is therefore not empty: a cluster added it, but it stopped before it stored the cluster ID.
		return errors.New("this nsqlookupd was stopped while joining a cluster; restart it with --join")
	}

	// others has the statuses of the members that have responded, and silent has the errors of the rest.
	others, silent := m.askInitialMembers(ctx)
	unconfirmed := "" // the ID of a member that was started without --initial-cluster, or ""
	leaderless := ""  // the ID of a member with the same --initial-cluster that knows no leader, or ""
	for _, id := range sortedIDs(m.initial) {
		st := others[id]
		if st == nil || st.Empty {
			continue // a silent or empty node is no evidence of an existing cluster
		}
		// The cluster already exists. This node may rejoin it without --join only if the other member's
		// --initial-cluster has the same member IDs. The addresses are not compared, because they may have changed.
		switch idsOf(st.Initial) {
		case "":
			unconfirmed = id // it has no list to compare, but another member may have one
		case idsOf(m.initialKey()):
			if st.LeaderAddress != "" {
				return m.joinVia(ctx, m.initial[id])
			}
			leaderless = id // after a forced recovery, a later member in the list may still know a leader
		default:
			// The lists contradict each other. The operator has to resolve that, so the remaining members are not
			// considered.
			return fmt.Errorf("%s belongs to a cluster that was formed with --initial-cluster %q, not %q; "+
				"to join that cluster, use --join instead", id, st.Initial, m.initialKey())
		}
	}

	// No member with the same --initial-cluster has named a leader. joinVia asks one of them again, and otherwise
	// reports the missing leader. This check precedes that of unconfirmed, because one member with the same
	// --initial-cluster is enough to show that the cluster is the intended one.
	if leaderless != "" {
		return m.joinVia(ctx, m.initial[leaderless])
	}
	if unconfirmed != "" {
		return fmt.Errorf("%s already belongs to a cluster, "+
			"and no reachable member can confirm that it was formed with this --initial-cluster; "+
			"to join that cluster, use --join instead", unconfirmed)
	}

	// A member that does not respond may already belong to a cluster, and a bootstrap would then form a second
	// one.
	for _, id := range sortedIDs(m.initial) {
		if err := silent[id]; err != nil {
			return fmt.Errorf(cluster.WaitingPrefix+"for %s at %s "+
				"(all members of --initial-cluster must be running to form the cluster): %s",
				id, m.initial[id], peernet.Explain(err))
		}
	}
	// All initial members reach this point, and each would choose a different cluster ID. Only the member with the
	// lowest ID therefore forms the cluster.
	if first := sortedIDs(m.initial)[0]; first != m.quorum.node {
		return fmt.Errorf(cluster.WaitingPrefix+"for %s to form the cluster", first)
	}
	return m.bootstrap(ctx, others)
}

// checkCluster stops a member whose data belongs to one cluster while its flags point to another. The member would
// otherwise stay in its old cluster, while the operator expects it in the other one.
//
// movedFrom is this member's previous address, or "". It is used only in the error message.
func (m *membership) checkCluster(ctx context.Context, movedFrom string) {
	if !m.seedsAreForeign(ctx) {
		return
	}
	if forcedRecovery := m.store.Identity().Former != ""; forcedRecovery {
		// This member has the surviving data and keeps running. The mistake is the cluster that the other members have
		// formed without it.
		return
	}
	if ctx.Err() != nil {
		return // this member is already shutting down
	}
	// If this member's own cluster elects a leader within --serve-stale-after, that cluster works, and the member keeps
	// serving it despite the flags. A single member always elects itself, so awaitLeader does not count that election.
	if m.awaitLeader(ctx) {
		return
	}

	owner := "cluster " + m.store.ClusterID()
	if movedFrom != "" {
		owner += fmt.Sprintf(" (as the member at %s, not %s)", movedFrom, m.opts.address())
	}
	m.fatal(fmt.Errorf("the data directory %s belongs to %s, but --initial-cluster or --join points to another cluster; "+
		"use the correct --data-path, or an empty one to join that cluster", m.opts.DataPath, owner))
}

// seedsAreForeign reports whether a majority of the members in --join or --initial-cluster are foreign, which means
// that they belong to an unrelated cluster. With --initial-cluster, the majority is counted among all entries,
// including this member's. With --join, it is counted among the other addresses.
//
// It polls until that majority is found, every member has responded once, or ctx is done. A foreign minority is
// probably misconfigured itself, and is only logged.
func (m *membership) seedsAreForeign(ctx context.Context) bool {
	unanswered, majority := m.seedAddresses()
	foreign := 0
	for len(unanswered) > 0 && foreign < majority && ctx.Err() == nil {
		for addr := range unanswered {
			ask, cancel := context.WithTimeout(ctx, introTimeout)
			st, err := m.peers.Status(ask, addr)
			cancel()
			if err != nil {
				continue // addr stays in unanswered, and is asked again in the next round
			}

			delete(unanswered, addr)
			own := m.store.ClusterID()
			switch {
			case st.Empty || st.Cluster == own:
				// The other member is in no cluster yet, or in this one.
			case m.lineage.replaced(st.Cluster):
				// The other member is not foreign, because a forced recovery has replaced its cluster with this one.
				m.log.Warn("a member that was lost before the recovery is running again in the old cluster; "+
					"restart it with an empty --data-path to join this cluster", "address", addr)
			case m.leftBehind(st):
				// A forced recovery has replaced this cluster with the other member's, which leftBehind has logged.
			default:
				foreign++
				m.log.Error("a member listed in --initial-cluster or --join belongs to another cluster",
					"address", addr, "other_cluster", st.Cluster, "cluster", own)
			}
		}
		if foreign < majority {
			sleep(ctx, clusterCheckInterval)
		}
	}
	return foreign >= majority
}

// seedAddresses returns the addresses of the other members in --join or --initial-cluster, and how
// many of them must agree to identify the intended cluster.
func (m *membership) seedAddresses() (addresses map[string]bool, need int) {
	addresses = make(map[string]bool)
	if m.opts.Join != "" {
		for _, addr := range m.opts.joinAddresses() {
			if addr != m.opts.address() {
				addresses[addr] = true
			}
		}
		return addresses, len(addresses)/2 + 1
	}
	for id, addr := range m.initial {
		if id != m.quorum.node {
			addresses[addr] = true
		}
	}
	return addresses, len(m.initial)/2 + 1
}

// awaitLeader reports whether this member's cluster has a leader within --serve-stale-after. It
// is always false for a single-member cluster.
func (m *membership) awaitLeader(ctx context.Context) bool {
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

// askInitialMembers queries the other initial members. It returns the statuses of those that
// respond and the errors of the rest, by node ID.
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
			st, err := m.peers.Status(ctx, addr)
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

// bootstrap bootstraps the cluster. Only the initial member with the lowest ID calls it, and only
// when all others are reachable, are empty and have the same --initial-cluster. A cluster is
// therefore formed only once, by one member.
func (m *membership) bootstrap(ctx context.Context, others map[string]*peerpb.StatusResponse) error {
	servers := []raft.Server{{ID: m.quorum.self, Address: raft.ServerAddress(m.opts.address())}}
	for _, id := range sortedIDs(m.initial) {
		st, ok := others[id]
		if !ok {
			continue
		}
		if err := peernet.CheckVersion(st); err != nil {
			return err
		}
		if st.Node != id {
			return fmt.Errorf("the nsqlookupd at %s has member ID %s, but --initial-cluster lists it as %s", m.initial[id], st.Node, id)
		}
		if st.Initial != m.initialKey() {
			return fmt.Errorf("%s was started with --initial-cluster %q, but this member with %q", id, st.Initial, m.initialKey())
		}
		servers = append(servers, raft.Server{ID: serverID(st.Node, st.Instance), Address: raft.ServerAddress(m.initial[id])})
	}

	// The ID is stored before the others learn it, so that a repeated attempt offers them the same ID.
	cluster := m.store.ClusterIDOrNew()
	if err := m.store.SetClusterID(cluster); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	for id := range others {
		err := m.peers.Introduce(ctx, m.initial[id], func(c peerpb.IntroductionClient) error {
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

// acceptBootstrap stores the ID of the cluster that another initial member is forming. It may replace
// the ID from a failed attempt, because nothing has been acknowledged while the log is empty.
func (m *membership) acceptBootstrap(req *peerpb.FormRequest) error {
	switch {
	case len(m.initial) == 0 || req.Initial != m.initialKey():
		return fmt.Errorf("%w: this member was started with --initial-cluster %q, not %q", ErrRejected, m.initialKey(), req.Initial)
	case m.quorum.raft.LastIndex() > 0:
		return fmt.Errorf("%w: this member already belongs to cluster %s", ErrRejected, m.store.ClusterID())
	case req.Cluster == "":
		return fmt.Errorf("%w: the request has no cluster ID", ErrRejected)
	}
	return m.store.SetClusterID(req.Cluster)
}

// askForLeader returns the status of the member at addr, which must know a leader.
func (m *membership) askForLeader(ctx context.Context, addr string) (*peerpb.StatusResponse, error) {
	// The name may also resolve to this node, or to others that are still joining.
	st, err := m.peers.Status(dial.RandomOrder(ctx), addr)
	switch {
	case err != nil:
		return nil, fmt.Errorf("join via %s: %s", addr, peernet.Explain(err))
	case st.Out != "":
		return nil, fmt.Errorf("join via %s: %s is no longer a member: %s; use the address of another member", addr, st.Node, st.Out)
	case st.LeaderAddress == "":
		return nil, fmt.Errorf("join via %s: the cluster currently has no leader", addr)
	case st.Cluster == "":
		return nil, fmt.Errorf("join via %s: %s is still joining the cluster itself", addr, st.Node)
	}
	if err := peernet.CheckVersion(st); err != nil {
		return nil, fmt.Errorf("join via %s: %w", addr, err)
	}
	return st, nil
}

// findLeader asks the members at all addresses concurrently for their status. A status is usable if it names a leader.
// findLeader returns the usable status with the highest term. After the first usable status, it waits at most
// introTimeout for the others. It fails if two usable statuses come from different clusters, because the choice between
// them would depend on timing.
func (m *membership) findLeader(ctx context.Context, addresses []string) (*peerpb.StatusResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	statuses := make([]*peerpb.StatusResponse, len(addresses))
	errs := make([]error, len(addresses))
	// This timer does not fire until the first usable status resets it. It keeps one unreachable address from using up
	// the time of the join.
	stragglers := time.AfterFunc(math.MaxInt64, cancel)
	defer stragglers.Stop()

	var first sync.Once
	var wg sync.WaitGroup
	for i, addr := range addresses {
		wg.Go(func() {
			statuses[i], errs[i] = m.askForLeader(ctx, addr)
			if errs[i] == nil {
				first.Do(func() { stragglers.Reset(introTimeout) })
			}
		})
	}
	wg.Wait()

	best := -1 // the index of the best status so far; -1: none
	var problems []string
	for i, st := range statuses {
		switch {
		case st == nil: // no response, or an unusable one
			problems = append(problems, errs[i].Error())
		case best >= 0 && st.Cluster != statuses[best].Cluster:
			return nil, fmt.Errorf("%s and %s belong to different clusters; remove one of them from --join", addresses[best], addresses[i])
		case best < 0 || st.Term > statuses[best].Term: // the leader of an earlier term has been deposed
			best = i
		}
	}
	if best < 0 {
		return nil, errors.New(strings.Join(problems, "; "))
	}
	return statuses[best], nil
}

// joinVia finds the leader through the members at the addresses, and asks it to add this node.
func (m *membership) joinVia(ctx context.Context, addresses ...string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*joinTimeout)
	defer cancel()
	st, err := m.findLeader(ctx, addresses)
	if err != nil {
		return err
	}
	m.referral.Store(st)
	var resp *peerpb.JoinResponse
	err = m.peers.Introduce(ctx, st.LeaderAddress, func(c peerpb.IntroductionClient) error {
		resp, err = m.requestJoin(ctx, c)
		return err
	})
	if err != nil {
		return &refusedJoin{st.LeaderAddress, err}
	}
	if err := m.lineage.merge(ctx, st.Lineage); err != nil {
		return err
	}
	return m.store.SetClusterID(resp.Cluster)
}

// requestJoin asks the leader to record this node. It returns a gRPC error.
func (m *membership) requestJoin(ctx context.Context, leader peerpb.IntroductionClient) (resp *peerpb.JoinResponse, err error) {
	err = sendFenced(ctx, func(ctx context.Context) error {
		resp, err = leader.Join(ctx, &peerpb.JoinRequest{Node: m.quorum.node, Instance: m.quorum.instance, Address: m.opts.address()})
		return err
	})
	return resp, err
}

// A refusedJoin is a join error from the leader at via. Its text omits the gRPC prefix.
type refusedJoin struct {
	via string
	err error
}

func (e *refusedJoin) Error() string {
	return "join via " + e.via + ": " + status.Convert(e.err).Message()
}
func (e *refusedJoin) Unwrap() error { return e.err }
