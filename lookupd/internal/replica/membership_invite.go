package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/cli/typed"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/peernet"
)

// joinWait is the --join value of a node that waits for POST /cluster/add.
const joinWait = "wait"

// joinRequestWait is how long POST /cluster/add waits for a node's own join request. One attempt of the node can wait
// for introTimeout if a member is down. The wait ends before changeTimeout.
const joinRequestWait = 3 * time.Second

// Error codes of /cluster/add. Each is the prefix of a refusal.
const (
	RefusedAddress     = "INVALID_ARG_ADDRESS"
	refusedUnreachable = "NODE_UNREACHABLE"
	refusedMember      = "ALREADY_MEMBER"
	refusedForeign     = "MEMBER_OF_ANOTHER_CLUSTER"
	refusedUsed        = "NODE_NOT_EMPTY"
	refusedAwake       = "NODE_NOT_WAITING"
	RefusedByNode      = "NODE_REFUSED"
)

// waiting reports whether this node runs with --join=wait and has not been added yet.
func (m *membership) waiting() bool { return m.opts.Join == joinWait && !m.joined() }

// add has the leader add the node at address, and returns its ID or the reason for a refusal. See
// Member.Add.
func (m *membership) add(ctx context.Context, address string) (id, refusal string, err error) {
	err = m.quorum.atLeader(ctx,
		func(ctx context.Context) error {
			id, refusal, err = m.addLocally(ctx, address)
			return err
		},
		func(ctx context.Context, leader peerpb.PeerClient) error {
			resp, err := leader.Add(ctx, &peerpb.AddRequest{Address: address})
			id, refusal = resp.GetNode(), resp.GetRefusal()
			return err
		})
	return id, refusal, err
}

// addLocally checks the node at address and admits its join request. It must run on the leader. A node with
// --join=wait sends that request when it is invited. Any other empty node repeats it by itself.
func (m *membership) addLocally(ctx context.Context, address string) (id, refusal string, err error) {
	if err := typed.Reachable(address); err != nil {
		return "", fmt.Sprintf("%s: %q: %v", RefusedAddress, address, err), nil
	}
	st, err := m.askWithin(ctx, address)
	if err != nil {
		return "", fmt.Sprintf("%s: no nsqlookupd responds at %s: %s", refusedUnreachable, address, peernet.Explain(err)), nil
	}
	if refusal := m.addRefusal(st); refusal != "" {
		return "", refusal, nil
	}

	if st.Address != address {
		// The other members will dial the advertised address.
		if at, err := m.askWithin(ctx, st.Address); err != nil || at.Instance != st.Instance {
			return "", fmt.Sprintf("%s: %s is not reachable at its advertised address %s (%v); check its --raft-advertise",
				refusedUnreachable, st.Node, st.Address, err), nil
		}
	}

	if err := m.quorum.checkFence(ctx); err != nil { // the node's join request begins the change
		return "", "", err
	}
	m.adding.Store(st.Address, true)
	defer m.adding.Delete(st.Address)
	if !st.Waiting {
		return m.awaitJoin(ctx, st)
	}
	err = m.peers.Introduce(ctx, st.Address, func(c peerpb.IntroductionClient) error {
		_, err := c.Invite(ctx, &peerpb.InviteRequest{Via: m.opts.address()})
		return err
	})
	switch status.Code(err) {
	case codes.OK:
		return st.Node, "", nil
	case codes.InvalidArgument:
		return "", fmt.Sprintf("%s: %s", RefusedByNode, status.Convert(err).Message()), nil
	default:
		m.log.Warn("cannot invite an nsqlookupd to join the cluster", "member", st.Node, "address", st.Address, "err", err)
		return "", "", fmt.Errorf("%w: invite %s: %w", ErrUnknown, st.Node, err)
	}
}

// awaitJoin waits until the node with status st is in the configuration. Its results are those of addLocally.
func (m *membership) awaitJoin(ctx context.Context, st *peerpb.StatusResponse) (id, refusal string, err error) {
	for began := time.Now(); ; sleep(ctx, retryPause) {
		if _, ok := findServer(m.quorum.configured(), serverID(st.Node, st.Instance)); ok {
			return st.Node, "", nil
		}
		switch {
		case ctx.Err() != nil || !m.quorum.leads():
			return "", "", fmt.Errorf("%w: %s has not joined yet", ErrUnknown, st.Node)
		case time.Since(began) > joinRequestWait:
			return "", fmt.Sprintf("%s: %s has not joined; see its log, or restart it with --join=%s", refusedAwake, st.Node, m.opts.address()), nil
		}
	}
}

func (m *membership) askWithin(ctx context.Context, address string) (*peerpb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, introTimeout)
	defer cancel()
	return m.peers.Status(ctx, address)
}

// addRefusal returns the reason why the node with status st cannot be added, or "" if it can. The node must be
// empty, because it will receive this cluster's log.
//
// The exception is a node whose earlier addition was interrupted. It is in the configuration and may have
// received log entries, but has not stored the cluster ID. It passes all checks, so that the request can be
// repeated.
func (m *membership) addRefusal(st *peerpb.StatusResponse) string {
	_, configured := findServer(m.quorum.servers(), serverID(st.Node, st.Instance))
	switch {
	case configured && st.Cluster == m.store.ClusterID():
		return fmt.Sprintf("%s: %s is already a member", refusedMember, st.Node)
	case st.Cluster != "" && st.Cluster != m.store.ClusterID():
		return fmt.Sprintf("%s: %s belongs to cluster %s, not to %s", refusedForeign, st.Node, st.Cluster, m.store.ClusterID())
	case !st.Empty && !configured:
		return fmt.Sprintf("%s: %s has data from an earlier membership; restart it with an empty --data-path", refusedUsed, st.Node)
	}
	return ""
}

// acceptInvite joins the cluster through the inviting leader, as joinOrBootstrap does through the
// --join address.
func (m *membership) acceptInvite(ctx context.Context, req *peerpb.InviteRequest) error {
	if err := typed.Reachable(req.Via); err != nil {
		return fmt.Errorf("%w: invited by %q: %w", ErrRejected, req.Via, err)
	}
	if !m.waiting() {
		return fmt.Errorf("%w: %s is not waiting to be added to a cluster", ErrRejected, m.quorum.node)
	}
	if err := m.joinVia(ctx, req.Via); err != nil {
		return fromStatus(err)
	}
	m.log.Info("joined the cluster", "cluster", m.store.ClusterID(), "by", req.Via)
	return nil
}

// awaitInvite is one attempt of joinOrBootstrap for --join=wait. If the node was added but stopped
// before it stored the cluster ID, it repeats the join through the members in its configuration.
func (m *membership) awaitInvite(ctx context.Context) error {
	for _, s := range m.quorum.servers() {
		if s.ID == m.quorum.self {
			continue
		}
		if err := m.joinVia(ctx, string(s.Address)); err == nil {
			return nil
		}
	}
	return errors.New(cluster.WaitingPrefix + "to be added: send POST /cluster/add?address=" + m.opts.address() +
		" to any member of the cluster")
}
