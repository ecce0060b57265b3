package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/peerpb"
)

const (
	// doubtPause is how often a member that hears of no leader asks whether it is a
	// member still.
	doubtPause = time.Second
	// lostPlace is why an instance is out whose member has come back as another one.
	lostPlace = "it was replaced by a new instance with the same member ID"
	// removedByRequest is why one is out that an operator has removed.
	removedByRequest = "it was removed from the cluster"
)

// departureKey holds in the stable store why this instance is no member any more.
var departureKey = []byte("NsqraftDeparture")

// departed returns why this instance is no member any more, "" while it is one, or
// does not know better.
func (m *membership) departed() string {
	if why := m.out.Load(); why != nil {
		return *why
	}
	return ""
}

// depart ends this member's part in the cluster for good: its copy of the registry
// stays as it is from now on, so it answers nobody from it. The cluster lists its nsqds
// for the grace, as those of a member that is dead.
func (m *membership) depart(why string) {
	m.log.Error("this nsqlookupd is no longer a member of its cluster and rejects nsqds and lookups; stop it, or restart it with an empty --data-path to rejoin",
		"cluster", m.store.cluster(), "why", why)
	m.out.Store(&why)
	m.reads.close()
	m.sessions.Leave()
	m.sessions.CloseAll()
}

// doubt finds out when this instance has left the cluster, and returns
// then. Nobody tells it: a member may be down or cut off when it is removed. So it asks,
// if the configuration that it has got last is without it, and while it hears of no
// leader; and remembers the answer on its disk.
func (m *membership) doubt(ctx context.Context) {
	if why, err := m.store.log.Get(departureKey); err == nil && len(why) > 0 {
		m.depart(string(why))
		return
	}
	heard, checked := time.Now(), time.Now()
	for ; ctx.Err() == nil; sleep(ctx, renewEvery) {
		if time.Since(checked) >= checkPause {
			m.checkSuccessor(ctx)
			m.spreadLineage(ctx)
			checked = time.Now()
		}
		known, _ := m.quorum.knownLeader()
		if known && m.quorum.isMember() || !m.entered() {
			heard = time.Now()
			continue
		}
		if m.quorum.isMember() && time.Since(heard) < doubtPause {
			continue
		}
		if why := m.askWhetherOut(ctx); why != "" {
			if err := m.store.log.Set(departureKey, []byte(why)); err != nil {
				m.log.Error("cannot record on disk that this member has left the cluster", "err", err)
			}
			m.depart(why)
			return
		}
		heard = time.Now()
	}
}

// A successor has gone on alone without this member.
type successor struct {
	address string
	heard   time.Time // when it last said so
}

// leftBehind reports whether the member that says st has gone on alone without this one. It notes
// that, and logs it once.
func (m *membership) leftBehind(st *peerpb.StatusResponse) bool {
	if !recoveredFrom(st, m.store.cluster()) {
		return false
	}
	if m.recoveredBy.Swap(&successor{st.Address, time.Now()}) == nil {
		m.log.Error("the cluster was recovered without this member, which still belongs to the old cluster; restart it with an empty --data-path to join the recovered cluster", "by", st.Address)
	}
	return true
}

// checkSuccessor forgets who has gone on alone if it has joined this cluster since, or is gone for
// as long as its claim would count. To be asked also tells it that this member is still there.
func (m *membership) checkSuccessor(ctx context.Context) {
	by := m.recoveredBy.Load()
	if by == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, introTimeout)
	defer cancel()
	st, err := m.peers.askStatus(ctx, by.address)
	if err == nil && !m.leftBehind(st) || err != nil && time.Since(by.heard) > claimLifetime {
		m.recoveredBy.CompareAndSwap(by, nil)
	}
}

// askWhetherOut asks the leader, by way of every member this one knows of, and
// returns why this instance is no member; "" if it is one, or nobody can tell.
func (m *membership) askWhetherOut(ctx context.Context) string {
	asked := map[string]bool{m.opts.address(): true}
	ask := func(addr string) string {
		if addr == "" || asked[addr] {
			return ""
		}
		asked[addr] = true
		ctx, cancel := context.WithTimeout(ctx, introTimeout)
		defer cancel()
		st, err := m.peers.askStatus(ctx, addr)
		if err == nil {
			m.leftBehind(st)
		}
		if err != nil || st.LeaderAddress == "" || st.Cluster != m.store.cluster() {
			return ""
		}
		var resp *peerpb.BelongsResponse
		err = m.peers.introduce(ctx, st.LeaderAddress, func(c peerpb.IntroductionClient) error {
			resp, err = c.Belongs(ctx, &peerpb.BelongsRequest{Cluster: m.store.cluster(), Server: string(m.quorum.self)})
			return err
		})
		if err != nil {
			m.log.Debug("cannot ask the leader whether this nsqlookupd is still a member", "leader", st.LeaderAddress, "err", err)
			return ""
		}
		return resp.Out
	}
	for _, s := range m.quorum.servers() {
		if why := ask(string(s.Address)); why != "" {
			return why
		}
	}
	for _, addr := range m.initial {
		if why := ask(addr); why != "" {
			return why
		}
	}
	if m.opts.Join != joinWait {
		return ask(m.opts.Join)
	}
	return ""
}

// belongs is the leader's answer to that: why the server id is no member, "" if it
// is one.
func (m *membership) belongs(ctx context.Context, cluster string, id raft.ServerID) (out string, err error) {
	if cluster != m.store.cluster() {
		return "", fmt.Errorf("%w: this is cluster %s, not %q", ErrRejected, m.store.cluster(), cluster)
	}
	term := m.quorum.raft.CurrentTerm()
	if !m.quorum.leads() {
		return "", ErrNotLeader
	}
	if out = outOf(m.quorum.servers(), id); out == "" {
		return "", nil
	}
	// What is not committed may be taken back, by the next leader if not by this one;
	// an entry after it that this one has committed says that it is.
	if err := m.applyNothing(ctx); err != nil {
		return "", err
	}
	if m.quorum.raft.CurrentTerm() != term {
		return "", ErrNotLeader
	}
	return out, nil
}

// outOf says why id is not among servers, "" if it is.
func outOf(servers []raft.Server, id raft.ServerID) string {
	why := removedByRequest
	for _, s := range servers {
		switch {
		case s.ID == id && !isVacated(s):
			return ""
		case nodeOf(s.ID) == nodeOf(id):
			why = lostPlace
		}
	}
	return why
}
