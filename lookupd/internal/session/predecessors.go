package session

import (
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/security"
)

// An nsqd that restarts while a link is silent leaves a half-open connection behind. As long as the registry has
// that session, the new process is refused as a clone. The member that holds the connection therefore closes it.
// The end of the session is replicated, so the other members need no knowledge of the link.

// pingOverdue is the idle time from which an nsqd that sends a PING every 3 s may have noticed a failed link.
const pingOverdue = 4 * time.Second

// probePredecessors enables fast keep-alive probes on the connections of other processes with the
// data directory ID of info. A process that lost power then stops counting as a clone in seconds.
func (t *Table) probePredecessors(info *fsmpb.Producer) {
	if info.DataId == "" {
		return
	}
	var conns []net.Conn
	t.mu.Lock()
	for _, s := range t.live {
		if s.info.DataId == info.DataId && s.info.Instance != info.Instance {
			conns = append(conns, s.conn)
		}
	}
	t.mu.Unlock()
	for _, conn := range conns {
		if tcp, ok := security.RawConn(conn).(*net.TCPConn); ok {
			tcp.SetKeepAliveConfig(probeKeepAlive)
		}
	}
}

// siblings holds the IDs of the sessions, on all members, that the nsqd process of one connection has had since
// its last PING on that connection. If one of them ends while the connection is silent, the process has probably
// exited, because a frozen process closes no connection. The zero value is empty.
type siblings struct {
	mu  sync.Mutex // a leaf
	ids []fsm.SessionID
}

// reset discards the recorded IDs, and records those of the sessions that v lists for the nsqd process. It is called
// at each PING, which proves that the process has outlived the sessions that ended earlier.
func (s *siblings) reset(v *fsm.View, process *fsmpb.Producer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ids = s.ids[:0]
	s.addLocked(v, process)
}

// add records the IDs of the sessions that v lists for the nsqd process, and keeps the other IDs.
func (s *siblings) add(v *fsm.View, process *fsmpb.Producer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addLocked(v, process)
}

// addLocked omits orphaned sessions, because they end without any action of the process.
func (s *siblings) addLocked(v *fsm.View, process *fsmpb.Producer) {
	p := v.Producer(fsm.ProducerID(process))
	if p == nil {
		return
	}
	for _, id := range p.Sessions() {
		if other := v.Session(id); fsm.SameProcess(other.Info, process) && !other.Orphaned && !slices.Contains(s.ids, id) {
			s.ids = append(s.ids, id)
		}
	}
}

// lost reports whether one of the recorded sessions has ended in v.
func (s *siblings) lost(v *fsm.View) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.ids, func(id fsm.SessionID) bool { return v.Session(id) == nil })
}

// overdue returns the live sessions with a data directory ID whose last PING is older than pingOverdue.
func (t *Table) overdue(now time.Time) []*session {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(t.live)), func(s *session) bool {
		return s.info.DataId == "" || s.sinceLastPing(now) < pingOverdue
	})
}

func (s *session) sinceLastPing(now time.Time) time.Duration {
	return now.Sub(time.Unix(0, s.lastUpdate.Load()))
}

// ranBesideOther reports whether another process with the data directory ID of s had connected to this member before
// the last PING of s, and has sent a PING since then.
func (t *Table) ranBesideOther(s *session) bool {
	lastPing := s.lastUpdate.Load()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, other := range t.live {
		overlaps := other.opened.UnixNano() < lastPing && lastPing < other.lastUpdate.Load()
		if overlaps && other.info.DataId == s.info.DataId && other.info.Instance != s.info.Instance {
			return true
		}
	}
	return false
}

// closePredecessors closes the silent connections of the processes that another one has replaced; see
// liveness.Predecessor.
func (srv *Server) closePredecessors() {
	view, now := srv.reg.View(), time.Now()
	running := sync.OnceValue(func() presence.Processes { return presence.Responsive(view, srv.sessions, now) })
	for _, s := range srv.sessions.overdue(now) {
		s.siblings.add(view, s.info) // the nsqd may have opened fallback connections
		if !srv.sessions.silences.has(s.id) || !running().HasOther(s.info) {
			continue
		}

		facts := liveness.Facts{
			Stage: liveness.Predecessor, Elapsed: s.sinceLastPing(now),
			LostSession: s.siblings.lost(view), RanBesideOther: srv.sessions.ranBesideOther(s),
		}
		if liveness.Decide(facts).Action == liveness.CloseReplaced {
			srv.logger.Warn("closing the silent connection of an nsqd, because another process now uses its data directory ID",
				"nsqd", presence.Address(s.info), "remote", s.remote)
			s.conn.Close()
		}
	}
}
