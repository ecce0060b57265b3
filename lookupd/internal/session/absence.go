package session

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/replica"
)

// An nsqd that exits without messages sends BYE. One that disconnects without BYE was killed,
// lost its host, or keeps messages for its next start. Nothing else would report those messages,
// so the registry records the nsqd as absent.
const (
	// maxAbsent limits the pending absences, and maxByes the uncommitted BYEs.
	maxAbsent = 1000
	maxByes   = 10_000
)

// absenceTracker tracks the nsqds that have just disconnected, and the BYEs that the registry does not
// have yet. The zero value is ready to use.
type absenceTracker struct {
	mu     sync.Mutex
	missed map[string]pendingAbsence // by instance, which is the ID of an nsqd process
	byes   map[string]bool           // by instance
}

type pendingAbsence struct {
	info  *fsmpb.Producer
	moved bool // it restarted with another broadcast address
	cluster.Absence
}

// registered reports whether the nsqd still has a session, or has one again. roster returns the
// presence.Roster of view, which is expensive to build.
func (p *pendingAbsence) registered(view *fsm.View, roster func() presence.Roster) bool {
	if p.ID == "" {
		return view.Producer(fsm.ProducerID(p.info)) != nil
	}
	return roster().Has(p.ID, p.NSQD)
}

func lazyRoster(view *fsm.View) func() presence.Roster {
	return sync.OnceValue(func() presence.Roster { return presence.RosterOf(view) })
}

// factsLocked returns the facts that the tracker and view have about p.
func (a *absenceTracker) factsLocked(p pendingAbsence, view *fsm.View) liveness.Facts {
	return liveness.Facts{
		Stage:   liveness.Missing,
		Elapsed: time.Since(p.Since),
		SentBye: a.byes[p.info.Instance] || view.Exited(p.info.Instance),
		Moved:   p.moved,
	}
}

func (a *absenceTracker) recordDisconnect(info *fsmpb.Producer, messages int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.missed == nil {
		a.missed = make(map[string]pendingAbsence)
	}
	if len(a.missed) < maxAbsent {
		a.missed[info.Instance] = pendingAbsence{info, false, cluster.Absence{
			NSQD:     presence.Address(info),
			ID:       info.DataId,
			Since:    time.Now().UTC(),
			Messages: messages,
		}}
	}
}

// recordIdentify cancels the pending absences of the nsqd that has just identified with info, because that nsqd's
// messages are available again. It reports whether it has cancelled an absence.
func (a *absenceTracker) recordIdentify(info *fsmpb.Producer) (cancelled bool) {
	host := func(p *fsmpb.Producer) string {
		host, _, _ := net.SplitHostPort(p.RemoteAddress)
		return host
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for instance, m := range a.missed {
		// The messages are in the data directory, so the directory's ID decides if both IDs are known. An nsqd with
		// an empty disk at the same address does not end the absence.
		if m.ID != "" && info.DataId != "" {
			if m.ID == info.DataId {
				delete(a.missed, instance)
				cancelled = true
			}
			continue
		}
		// Without both IDs, the best evidence is the ProducerID, which is the announced address with its ports.
		if fsm.ProducerID(m.info) == fsm.ProducerID(info) {
			delete(a.missed, instance)
			cancelled = true
			continue
		}
		// With the same ports, host name and source IP address, the nsqd has probably restarted with another
		// --broadcast-address. It will never return to the old address, so moved prevents a record of that absence.
		samePorts := m.info.TcpPort == info.TcpPort && m.info.HttpPort == info.HttpPort
		if samePorts && m.info.Hostname == info.Hostname && host(m.info) == host(info) {
			m.moved = true
			a.missed[instance] = m
		}
	}
	return cancelled
}

func (a *absenceTracker) recordBye(instance string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byes == nil {
		a.byes = make(map[string]bool)
	}
	if len(a.byes) < maxByes {
		a.byes[instance] = true
	}
	delete(a.missed, instance)
}

// byesToCommit drops the BYEs that view has, and returns the instances of the others.
func (a *absenceTracker) byesToCommit(view *fsm.View) (instances []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for instance := range a.byes {
		switch {
		case view.Exited(instance):
			delete(a.byes, instance)
		case len(instances) < maxAbsent:
			instances = append(instances, instance)
		}
	}
	return instances
}

// A dueAbsence needs a commit unless the nsqd is registered. Its facts lack Registered.
type dueAbsence struct {
	pendingAbsence
	facts liveness.Facts
}

// due drops the absences that a BYE has ended, and returns those that are due, by instance.
func (a *absenceTracker) due(view *fsm.View, quorumAge time.Duration) map[string]dueAbsence {
	a.mu.Lock()
	defer a.mu.Unlock()
	due := make(map[string]dueAbsence)
	for instance, m := range a.missed {
		facts := a.factsLocked(m, view)
		facts.QuorumAge = quorumAge
		switch liveness.Decide(facts).Action {
		case liveness.Forget:
			delete(a.missed, instance)
		case liveness.RecordAbsence, liveness.EndAbsence:
			due[instance] = dueAbsence{m, facts}
		}
	}
	return due
}

// mergeInto returns the absences in known, which come from the registry, plus the pending ones that
// are shown. It drops a known absence if the nsqd has since returned and disconnected again.
func (a *absenceTracker) mergeInto(known []cluster.Absence, view *fsm.View) []cluster.Absence {
	a.mu.Lock()
	defer a.mu.Unlock()
	known = slices.DeleteFunc(slices.Clone(known), func(k cluster.Absence) bool {
		for _, m := range a.missed {
			if cluster.About(k, m.ID, m.NSQD) && k.Since.Before(m.Since) {
				return true
			}
		}
		return false
	})
	roster := lazyRoster(view)
	for _, m := range a.missed {
		facts := a.factsLocked(m, view)
		facts.Registered = m.registered(view, roster)
		if liveness.Decide(facts).ShowAbsent &&
			!slices.ContainsFunc(known, func(k cluster.Absence) bool { return cluster.About(k, m.ID, m.NSQD) }) {
			known = append(known, m.Absence)
		}
	}
	return known
}

func (a *absenceTracker) settled(instance string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.missed, instance)
}

// bye handles "BYE ADDRESS INSTANCE [TOKEN]", by which an nsqd reports that it has exited without
// messages. The nsqd sends it on a connection without a session.
//
// BYE may arrive before or after the nsqd's other connections close, and may reach only some members. bye
// therefore prevents an absence that this member is about to record, ends one that is already recorded, and
// commits the exit for the other members.
func (s *session) bye(args []string) (response, error) {
	token := ""
	if len(args) == 3 {
		token, args = args[2], args[:2]
	}
	if len(args) != 2 || !validBye(args[0], args[1]) {
		return response{}, &wire.Error{Code: "E_INVALID", Text: "BYE requires an address and an instance ID"}
	}
	if err := s.mayRegister(token); err != nil {
		return response{}, err
	}
	address, instance := args[0], args[1]
	s.absent.recordBye(instance)
	if o := s.sessions.Overlay(); o != nil && o.Leaderless() {
		// The nsqd is exiting and cannot wait for a leader. The proposal outlives the connection, and commitByes
		// records the exit later.
		s.endAbsence(context.Background(), address, instance)
		return response{text: pendingText}, nil
	}
	// Proposals commit in order, so the response waits only for the last one.
	s.endAbsence(s.ctx, address, instance)
	s.beginRound()
	last := s.reg.Submit(s.round.ctx, fsm.RecordExit(instance)) // commitByes repeats a failed one
	return response{text: okText, proposal: last}, nil
}

// validBye reports whether the arguments of BYE are within the limits of IDENTIFY. The registry stores the
// instance, so it must also meet the requirements of fsm.RecordExit.
func validBye(address, instance string) bool {
	addressFits := len(address) <= presence.MaxField+len(":65535")
	storable := instance != "" && len(instance) <= presence.MaxField && utf8.ValidString(instance)
	return addressFits && storable && !strings.ContainsFunc(address+instance, unicode.IsControl)
}

// commitByes commits the BYEs that could not be committed when they arrived.
func (srv *Server) commitByes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	var proposals []*replica.Proposal
	for _, instance := range srv.absent.byesToCommit(srv.reg.View()) {
		proposals = append(proposals, srv.reg.Submit(ctx, fsm.RecordExit(instance)))
	}
	for _, p := range proposals {
		p.Wait() // one that fails is tried again at the next tick
	}
}

// endAbsence proposes to end the absence of the process instance at the address nsqd, or of an nsqd
// without an ID at that address. It returns nil if there is no such absence.
func (srv *Server) endAbsence(ctx context.Context, nsqd, instance string) *replica.Proposal {
	view, now := srv.reg.View(), time.Now()
	ended := slices.DeleteFunc(presence.Incidents(view, fsmpb.Incident_ABSENCE, now), func(i *fsmpb.Incident) bool {
		return i.Address != nsqd || (i.DataId != "" && i.Instance != instance)
	})
	if len(ended) == 0 {
		return nil
	}
	if u := presence.Import(view, now); u != nil { // the absence may still be in the audit log
		srv.reg.Submit(ctx, fsm.UpdateIncidents(u))
	}
	return srv.reg.Submit(ctx, fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Remove: ended}))
}

// commitDueAbsences records the absences that are due. Every member that had a connection to the nsqd
// does this, and the registry keeps one record.
func (srv *Server) commitDueAbsences(ctx context.Context) {
	for instance, m := range srv.absent.due(srv.reg.View(), time.Since(srv.quorumSince)) {
		if !srv.commitAbsence(ctx, instance, m) {
			continue // the next tick tries again
		}
		srv.absent.settled(instance)
	}
}

// commitAbsence proposes the record for one pending absence. It returns true when the absence can be
// dropped: the local registry shows the record, or none is needed or accepted. Until then, a
// lagging local registry could report an earlier absence at the same address.
func (srv *Server) commitAbsence(ctx context.Context, instance string, m dueAbsence) bool {
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	var proposal *replica.Proposal
	view := srv.reg.View()
	m.facts.Registered = m.registered(view, lazyRoster(view))
	switch action := liveness.Decide(m.facts).Action; {
	case action == liveness.Forget: // the nsqd is registered
	case action == liveness.EndAbsence:
		proposal = srv.endAbsence(ctx, m.NSQD, instance)
	default:
		if slices.ContainsFunc(view.Incidents(), func(i *fsmpb.Incident) bool { return i.Instance == instance && i.Address == m.NSQD }) {
			break // this or another member has recorded it
		}
		text, _ := json.Marshal(cluster.Absence{NSQD: m.NSQD, Since: m.Since}) // cannot fail
		srv.reg.Submit(ctx, fsm.Record(disconnectPrefix+m.NSQD+"/"+instance, text))
		proposal = srv.reg.Submit(ctx, fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{{
			Kind:     fsmpb.Incident_ABSENCE,
			DataId:   m.ID,
			Address:  m.NSQD,
			Instance: instance,
			Since:    m.Since.UnixNano(),
			Messages: m.Messages,
		}}}))
	}
	if proposal == nil {
		return true
	}
	_, err := proposal.Wait()
	return errors.Is(err, replica.ErrRejected)
}

// disconnectPrefix is the ID prefix of the audit log entry that accompanies a typed absence. Unlike
// an entry with cluster.AbsencePrefix, it is only a log, from which no state is derived.
const disconnectPrefix = "nsqd-disconnect/"
