package session

import (
	"context"
	"errors"
	"io"
	"syscall"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/security"
)

// recordClose records the read error err of a connection that has been idle for the given time.
func (s *session) recordClose(err error, idle time.Duration) {
	s.close = liveness.Close{
		EOF:            errors.Is(err, io.EOF),
		Reset:          errors.Is(err, syscall.ECONNRESET),
		Unacknowledged: wire.Unacknowledged(security.RawConn(s.conn)),
		Deferring:      s.deferring(),
		Idle:           idle,
	}
}

// closeFacts returns the facts for the stages liveness.Closed and liveness.Ended.
func (s *session) closeFacts(stage liveness.Stage) liveness.Facts {
	f := liveness.Facts{
		Stage:   stage,
		Nsqraft: presence.IsNsqraft(s.info), AcceptsPending: s.acceptsPending, SendsBye: s.sendsBye,
	}
	if stage == liveness.Closed {
		f.Grace = s.grace
		f.Fenced = s.mustReconnect()
		f.NotCommitted = s.notCommitted
		f.ResponseTime = s.responseTime
		return f
	}
	v := s.reg.View()
	own := v.Session(s.id)
	f.Close = s.close
	f.Detached = s.detached
	f.Dropped = s.dropped || (s.tracked != nil && s.tracked.Dropped())
	mayHaveDeferredTopics := s.registered && s.deferring()
	f.HasTopics = mayHaveDeferredTopics || (own != nil && own.Topics > 0)
	// The registry may lack the nsqd's state: it arrives with the first PING and commits in the background.
	f.Draining = s.state == cluster.Draining || (own != nil && v.Producer(own.Producer).State == cluster.Draining)
	f.ReturnedBriefly = s.cancelledAbsence && s.replayed == nil
	return f
}

// end ends or interrupts the session after its connection has closed. A member that is stopping leaves
// its sessions to the cluster instead.
func (s *session) end() {
	s.endRound()
	if !s.identified {
		return
	}
	facts := s.closeFacts(liveness.Closed)
	if facts.Fenced {
		s.logger.Warn("closed the connection of an nsqd so that it registers again; "+
			"its pending registrations may conflict with a deletion, or may be incomplete", "remote", s.remote)
	}
	d := liveness.Decide(facts)
	var ending []*session
	if d.Action == liveness.Interrupt {
		ending = s.sessions.interrupted.keep(s, d.KeepFor)
	} else {
		ending = append(s.sessions.interrupted.release(fsm.ProducerID(s.info)), s)
	}
	if !s.sessions.remove(s.id) {
		return
	}
	if d.Action == liveness.End {
		s.logDeparture()
		s.recordDeparture()
	}
	for _, ended := range ending {
		ended.commitEnd()
	}
}

// logDeparture logs that the nsqd has left this member, unless it has only given up one connection. The
// message is one of those that upstream nsqlookupd logs.
func (s *session) logDeparture() {
	if !s.detached && !s.sessions.connected(fsm.ProducerID(s.info)) {
		s.logger.Info("DB: client("+s.remote+") UNREGISTER category:client key: subkey:", "nsqd", presence.Address(s.info))
	}
}

// recordDeparture starts the checks of an nsqd that has exited or is missing. It must precede commitEnd.
func (s *session) recordDeparture() {
	d := liveness.Decide(s.closeFacts(liveness.Ended))
	if d.Missing {
		s.absent.recordDisconnect(s.info, s.messages.Load())
	}
	if d.Exited {
		s.departures.record(fsm.ProducerID(s.info))
	}
}

// commitEnd removes the session from the registry. It does not wait for the commit.
func (s *session) commitEnd() {
	if s.tracked != nil {
		s.tracked.End(liveness.Decide(s.closeFacts(liveness.Ended)).Running)
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	time.AfterFunc(endTimeout, cancel)
	s.reg.Submit(ctx, fsm.EndSession(s.id.Serial))
}
