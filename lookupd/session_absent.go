package lookupd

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

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/cluster"
	"nsqraft/internal/wire"
	"nsqraft/lookupd/replica"
)

// An nsqd that ends with nothing left says BYE. One that goes without has been killed, has lost
// its host, or keeps messages for its next start: nobody is told of them but by who remembers
// it. So the registry does, in the journal.
const (
	// absentAfter is how long an nsqd that is only started again may take.
	absentAfter = 5 * time.Second
	// absentShown is when who asks this member is told already; a BYE is there long before.
	absentShown = time.Second
	// farewellKept is how long a BYE is remembered: the other connections of its nsqd end in a
	// moment, or have just ended.
	farewellKept = time.Minute
	// mostAbsent bounds those who are missed at one time, mostFarewells those who are not.
	mostAbsent    = 1000
	mostFarewells = 10_000
)

// absentees are the nsqds whose connection has just ended, and those that said BYE. The zero
// value is empty and ready to use.
type absentees struct {
	mu        sync.Mutex
	missed    map[string]absentee  // by instance
	farewells map[string]time.Time // the same
}

type absentee struct {
	info  *fsmpb.Producer
	moved bool // it was started again with another address
	cluster.Absence
}

func (a *absentees) miss(info *fsmpb.Producer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.missed == nil {
		a.missed = make(map[string]absentee)
	}
	if len(a.missed) < mostAbsent {
		a.missed[info.Instance] = absentee{info, false, cluster.Absence{NSQD: replica.Announced(info), Since: time.Now().UTC()}}
	}
}

// arrive looks whether an nsqd that has just come is one that is missed, be it at another address:
// from the same host, at the same ports.
func (a *absentees) arrive(info *fsmpb.Producer) {
	host := func(p *fsmpb.Producer) string {
		host, _, _ := net.SplitHostPort(p.RemoteAddress)
		return host
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for instance, m := range a.missed {
		if fsm.ProducerID(m.info) == fsm.ProducerID(info) {
			delete(a.missed, instance)
			continue
		}
		if o := m.info; o.Hostname == info.Hostname && o.TcpPort == info.TcpPort && o.HttpPort == info.HttpPort &&
			host(o) == host(info) {
			m.moved = true
			a.missed[instance] = m
		}
	}
}

func (a *absentees) excuse(instance string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.farewells == nil {
		a.farewells = make(map[string]time.Time)
	}
	for other, at := range a.farewells {
		if time.Since(at) > farewellKept {
			delete(a.farewells, other)
		}
	}
	if len(a.farewells) < mostFarewells {
		a.farewells[instance] = time.Now()
	}
	delete(a.missed, instance)
}

// due returns those that have been missed for long enough, by instance.
func (a *absentees) due() map[string]absentee {
	a.mu.Lock()
	defer a.mu.Unlock()
	due := make(map[string]absentee)
	for instance, m := range a.missed {
		if _, excused := a.farewells[instance]; excused {
			delete(a.missed, instance)
		} else if time.Since(m.Since) > absentAfter {
			due[instance] = m
		}
	}
	return due
}

// with returns those that the registry knows to be absent, and with them those that are about to be. What
// it knows of one that was back meanwhile, and has gone again, is no news of it.
func (a *absentees) with(known []cluster.Absence, view *fsm.View) []cluster.Absence {
	a.mu.Lock()
	defer a.mu.Unlock()
	known = slices.DeleteFunc(slices.Clone(known), func(k cluster.Absence) bool {
		for _, m := range a.missed {
			if m.NSQD == k.NSQD && k.Since.Before(m.Since) {
				return true
			}
		}
		return false
	})
	for instance, m := range a.missed {
		_, excused := a.farewells[instance]
		if !excused && !m.moved && time.Since(m.Since) > absentShown && view.Producer(fsm.ProducerID(m.info)) == nil &&
			!slices.ContainsFunc(known, func(k cluster.Absence) bool { return k.NSQD == m.NSQD }) {
			known = append(known, m.Absence)
		}
	}
	return known
}

func (a *absentees) settled(instance string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.missed, instance)
}

// bye takes the word of an nsqd that has ended with nothing left: BYE ADDRESS INSTANCE
// and, where one is needed, a token; on a connection without a session.
func (s *session) bye(args []string) (answer, error) {
	token := ""
	if len(args) == 3 {
		token, args = args[2], args[:2]
	}
	if len(args) != 2 || len(args[0]) > maxField+len(":65535") || args[1] == "" || len(args[1]) > maxField || strings.ContainsFunc(args[0]+args[1], unicode.IsControl) {
		return answer{}, &wire.Error{Code: "E_INVALID", Text: "BYE requires an address and an instance ID"}
	}
	if err := s.mayRegister(token); err != nil {
		return answer{}, err
	}
	s.absent.excuse(args[1])
	if o := s.sessions.overlay(); o != nil && o.Leaderless() {
		s.endAbsence(context.Background(), args[0], args[1]) // stays queued until there is a leader
		return answer{text: pendingText}, nil
	}
	return answer{text: okText, proposal: s.endAbsence(s.ctx, args[0], args[1])}, nil
}

// endAbsence has the registry know that an nsqd is missed no more; nil if it is not.
func (v *v1) endAbsence(ctx context.Context, nsqd, instance string) *replica.Proposal {
	for _, missed := range replica.Absences(v.reg.View(), time.Now()) {
		if missed.NSQD == nsqd {
			return v.submitAbsence(ctx, instance, cluster.Absence{NSQD: nsqd, Since: time.Now().UTC(), Over: true})
		}
	}
	return nil
}

// noteAbsent has the registry remember who is missed. Every member that had a connection does
// so; the journal keeps one entry.
func (v *v1) noteAbsent(ctx context.Context) {
	if v.reg.CommandSet() < fsm.CommandSetOf(fsm.Record("", nil)) {
		return
	}
	for instance, m := range v.absent.due() {
		if !v.note(ctx, instance, &m) {
			continue // the next tick tries again
		}
		v.absent.settled(instance)
	}
}

// note has the registry know what became of one who is missed, and returns true once this member's
// copy of it does, which may lag behind: it tells of who was missed at that address before until then.
func (v *v1) note(ctx context.Context, instance string, m *absentee) bool {
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	var said *replica.Proposal
	id := absenceID(m.NSQD, instance)
	switch view := v.reg.View(); {
	case view.Producer(fsm.ProducerID(m.info)) != nil:
	case m.moved:
		said = v.endAbsence(ctx, m.NSQD, instance)
	case slices.ContainsFunc(view.Journal(), func(n fsm.Note) bool { return n.ID == id }):
	default:
		said = v.submitAbsence(ctx, instance, m.Absence)
	}
	if said == nil {
		return true
	}
	_, err := said.Wait()
	return errors.Is(err, replica.ErrRejected)
}

// absenceID is that of the journal's entry, of which there is one however many members miss the nsqd.
func absenceID(nsqd, instance string) string { return cluster.AbsencePrefix + nsqd + "/" + instance }

func (v *v1) submitAbsence(ctx context.Context, instance string, a cluster.Absence) *replica.Proposal {
	text, _ := json.Marshal(a) // it is made of strings and a time
	id := absenceID(a.NSQD, instance)
	if a.Over {
		id += "/over"
	}
	return v.reg.Submit(ctx, fsm.Record(id, text))
}

// renewMemories has the journal keep who is missed, however much else is written to it.
func (v *v1) renewMemories(ctx context.Context) {
	view := v.reg.View()
	if view.JournalChanged() == v.renewed {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	var all []*replica.Proposal
	for _, m := range replica.Renewals(view, time.Now()) {
		all = append(all, v.reg.Submit(ctx, m))
	}
	for _, said := range all {
		if _, err := said.Wait(); err != nil && !errors.Is(err, replica.ErrRejected) {
			return // the next tick tries again
		}
	}
	v.renewed = view.JournalChanged()
}
