package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"nsqraft/fsm/fsmpb"
)

// An incident is the latest absence or message loss of an nsqd. An absence ends when the nsqd opens
// a session.

const (
	// maxIncidents is the number of incidents that the registry keeps. It evicts the one that was
	// set first.
	maxIncidents = 4000
	// maxIncidentSize is the maximum encoded size of an incident in bytes.
	maxIncidentSize = 1 << 10
)

// Incidents returns the absences and losses in the order in which they were set.
func (v *View) Incidents() []*fsmpb.Incident { return v.incidents }

// ImportedThrough returns the index of the last audit log entry that Incidents reflects.
func (v *View) ImportedThrough() uint64 { return v.importedThrough }

// IncidentsAfter returns the result that Incidents would have after m, ignoring m's precondition.
func (v *View) IncidentsAfter(m *fsmpb.UpdateIncidents) []*fsmpb.Incident { return v.incidentsAfter(m) }

// Concerns reports whether an incident is about the nsqd p. It compares the IDs of the data
// directories if both are known, and otherwise the HTTP addresses.
func Concerns(i *fsmpb.Incident, p *fsmpb.Producer) bool {
	if i.GetDataId() != "" && p.GetDataId() != "" {
		return i.DataId == p.DataId
	}
	host := p.GetBroadcastAddress()
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	return i.GetAddress() == host+":"+strconv.Itoa(int(p.GetHttpPort()))
}

// sameKey reports whether two incidents have the same kind and concern the same nsqd. An nsqd is identified
// by the ID of its data directory, or by its address if it has no such ID.
func sameKey(a, b *fsmpb.Incident) bool {
	sameNsqd := a.GetDataId() == b.GetDataId() && (a.GetDataId() != "" || a.GetAddress() == b.GetAddress())
	return a.GetKind() == b.GetKind() && sameNsqd
}

// updateIncidents returns ResultStale for an import that does not continue the previous one.
func (r *Registry) updateIncidents(m *fsmpb.UpdateIncidents) Result {
	if through := m.GetImportedThrough(); through != 0 {
		if m.GetImportedAfter() != r.importedThrough {
			return ResultStale
		}
		r.facts += importFact(through) - importFact(r.importedThrough)
		r.importedThrough = through
	}
	r.replaceIncidents(r.incidentsAfter(m))
	return ResultOK
}

// incidentsAfter returns a new list of the incidents, oldest first, after the removals and then the additions of m. The
// list has at most one incident for each key, and only the newest maxIncidents. A key is the kind of the incident
// together with the nsqd. The nsqd is identified by its data ID, which is the ID of its data directory, or by its
// address if it has none.
func (s *state) incidentsAfter(m *fsmpb.UpdateIncidents) []*fsmpb.Incident {
	all := slices.Clone(s.incidents)
	for _, gone := range m.GetRemove() {
		// The time must match too, so that a delayed removal spares a newer incident of the same nsqd.
		all = slices.DeleteFunc(all, func(i *fsmpb.Incident) bool { return sameKey(i, gone) && i.GetSince() == gone.GetSince() })
	}

	for _, next := range m.GetSet() {
		// An nsqd process can be reported several times, for example by every member that was connected to it. Such a
		// repetition is skipped. It is recognized by Instance, which identifies the process, so a report without an instance
		// is never skipped.
		//
		// A report with a message count is not skipped either, because the earlier report may lack the count. It replaces the
		// earlier report below, so it adds no second incident.
		repeated := next.GetInstance() != "" && next.GetMessages() == 0 &&
			slices.ContainsFunc(all, func(i *fsmpb.Incident) bool { return sameKey(i, next) && i.GetInstance() == next.Instance })
		if repeated {
			continue
		}

		// An nsqd is not absent if it has a session, or if its process has announced a graceful exit with BYE.
		if next.GetKind() == fsmpb.Incident_ABSENCE && (s.hasDataID(next.GetDataId()) || s.exited(next.GetInstance())) {
			continue
		}

		// next replaces the nsqd's earlier incident of this kind. An earlier incident without a data ID has only its
		// address to identify the nsqd. It is therefore matched by that address even if next has a data ID, which
		// sameKey does not do.
		all = slices.DeleteFunc(all, func(i *fsmpb.Incident) bool {
			matchesByAddress := i.GetDataId() == "" && i.GetAddress() == next.GetAddress()
			return sameKey(i, next) || (i.GetKind() == next.GetKind() && matchesByAddress)
		})
		all = append(all, next)
	}
	return all[max(0, len(all)-maxIncidents):]
}

// hasDataID reports whether an nsqd with that data directory has a session.
func (s *state) hasDataID(id string) (found bool) {
	if id == "" {
		return false
	}
	s.producers.Scan(func(_ string, p *producer) bool {
		found = slices.ContainsFunc(p.sessions, func(session *SessionID) bool { return s.session(*session).info.GetDataId() == id })
		return !found
	})
	return found
}

// endAbsences removes the selected absences.
func (r *Registry) endAbsences(selected func(*fsmpb.Incident) bool) {
	ended := func(i *fsmpb.Incident) bool { return i.GetKind() == fsmpb.Incident_ABSENCE && selected(i) }
	if slices.ContainsFunc(r.incidents, ended) {
		r.replaceIncidents(slices.DeleteFunc(slices.Clone(r.incidents), ended))
	}
}

// replaceIncidents makes next the list of incidents. It hashes only the incidents that are in one of the
// two lists but not in the other.
func (s *state) replaceIncidents(next []*fsmpb.Incident) {
	added := make(map[*fsmpb.Incident]int, len(next))
	for _, i := range next {
		added[i]++
	}
	for _, i := range s.incidents {
		added[i]--
	}
	for i, n := range added { // the sum does not depend on the order
		if n != 0 {
			s.facts += uint64(n) * incidentFact(i)
		}
	}
	s.incidents = next
}

func checkIncidents(all []*fsmpb.Incident) error {
	for _, i := range all {
		if size := proto.Size(i); size > maxIncidentSize {
			return fmt.Errorf("incident has %d bytes, more than %d", size, maxIncidentSize)
		}
		if i.GetKind() == fsmpb.Incident_KIND_UNSPECIFIED || i.GetAddress() == "" {
			return fmt.Errorf("incident of nsqd %q has no kind or no address", i.GetAddress())
		}
	}
	return nil
}

func (r *restorer) addIncidents(rec *fsmpb.SnapshotTrailer) error {
	if n := len(rec.GetIncidents()); n > maxIncidents {
		return fmt.Errorf("%d incidents, more than %d", n, maxIncidents)
	}
	if err := checkIncidents(rec.GetIncidents()); err != nil {
		return err
	}
	r.replaceIncidents(rec.GetIncidents())
	r.importedThrough = rec.GetImportedThrough()
	r.facts += importFact(r.importedThrough)
	return nil
}
