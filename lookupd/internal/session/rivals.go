package session

import (
	"net"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/security"
)

// Two connections with the same address have two possible causes. One nsqd may have reconnected
// while its old connection is half-open. Or two nsqds advertise the same address, such as cloned
// hosts or two installations behind one address. The cases look alike at IDENTIFY, but only in
// the second does the older connection send commands again. Until it does, the older session is
// set aside if both may belong to one nsqd, so that registrations that the nsqd no longer has
// disappear immediately.

// probeKeepAlive detects a half-open connection within 3 s.
var probeKeepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 2}

// A rival is a newer connection that identified with the same address.
type rival struct {
	info  *fsmpb.Producer
	since time.Time
}

// open proposes the new session. older holds this member's other sessions with the same address,
// which stay open.
func (s *session) open(older []*session) response {
	s.beginRound()
	for _, o := range older {
		// A configured address, such as a load balancer's, may lead to a member that has a fallback
		// connection. Neither connection then replaces the other.
		if o.isFallback != s.isFallback && fsm.SameProcess(o.info, s.info) {
			continue
		}
		facts := liveness.Facts{
			Stage: liveness.Superseded, SameNSQD: mayBeSameNSQD(o.info, s.info),
			OutlivedARival: o.activeSinceRival.Load(), RivalIsDeferred: s.round.deferred,
		}
		if liveness.Decide(facts).Action == liveness.SetAside {
			s.reg.Submit(s.round.ctx, fsm.SetAside(o.id.Serial))
		}
		o.rival.Store(&rival{s.info, time.Now()})
		if tcp, ok := security.RawConn(o.conn).(*net.TCPConn); ok {
			tcp.SetKeepAliveConfig(probeKeepAlive)
		}
	}
	return s.propose(fsm.OpenBeside(s.id.Serial, s.info))
}

// mayBeSameNSQD reports whether two connections to this member may come from the same nsqd.
func mayBeSameNSQD(a, b *fsmpb.Producer) bool {
	return fsm.SameNsqd(a, b) && presence.Host(a.RemoteAddress) == presence.Host(b.RemoteAddress)
}

// recordActivity is called for every command. If the command proves that this connection is alive
// as well as its rival, recordActivity reactivates the session, and warns if the two connections come
// from different processes.
func (s *session) recordActivity() {
	if s.tracked != nil {
		s.tracked.Confirm()
	}
	r := s.rival.Load()
	if r == nil ||
		liveness.Decide(liveness.Facts{Stage: liveness.ActiveAgain, Elapsed: time.Since(r.since)}).Action != liveness.Reactivate {
		return
	}
	s.rival.Store(nil)
	s.setActive(true)
	if !s.activeSinceRival.Swap(true) && !fsm.SameProcess(s.info, r.info) {
		s.logger.Warn("two connected nsqds announce the same address, and consumers find only one of them; "+
			"give each nsqd its own --broadcast-address or ports",
			"address", fsm.ProducerID(s.info), "one", fsm.Whereabouts(s.info), "other", fsm.Whereabouts(r.info))
	}
}

// handleMissedPings handles two missed PINGs. It returns errReplaced if the nsqd has a newer
// connection, and errUnconfirmed if the overlay is waiting for a command before it opens the session.
func (s *session) handleMissedPings() error {
	s.missedAt = time.Now().Add(missedRetry)
	p := s.reg.View().Producer(fsm.ProducerID(s.info))
	facts := liveness.Facts{
		Stage: liveness.Silent, HasRival: s.rival.Load() != nil, Unconfirmed: s.tracked != nil && s.tracked.Unconfirmed(),
		HadOtherSessions: s.hasOtherSessions.Load(), OnlySession: p != nil && len(p.Sessions()) == 1, Hidden: s.deactivation != nil,
	}
	switch liveness.Decide(facts).Action {
	case liveness.CloseReplaced:
		return errReplaced
	case liveness.CloseUnconfirmed:
		return errUnconfirmed
	case liveness.Hide:
		s.markInactive()
	}
	return nil
}
