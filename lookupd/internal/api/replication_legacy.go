package api

import (
	"encoding/json"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/presence"
)

// This file serves the /copies routes, which nsqds of version 0.4.0 and earlier use.
//
// Instead of a replication record, such a primary has an assignment, a cluster.Copy. The assignment has the
// primary's replication ID (ID), the primary's address (NSQD) and the replica's address (Keeper). The registry
// decides the failover exactly once, and then sets Taken.
//
// The registry stores assignments with the mutation SetCopy. While some members do not support SetCopy, assignments
// go to the audit log instead, and they remain there after an upgrade. Of audit log entries with the same ID, the
// first is kept.

// maxCopyID is the maximum length of a primary's ID in bytes.
const maxCopyID = 64

var (
	errInvalidCopyID = httpapi.NewError(http.StatusBadRequest,
		"INVALID_ARG_ID: the id must be 1 to "+strconv.Itoa(maxCopyID)+" bytes of UTF-8 without a slash")
	errMissingReplica = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_KEEPER")
	errMissingNSQD    = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_NSQD")
	errNoCopies       = httpapi.NewError(http.StatusNotFound, "NO_COPIES")
	errNotReplica     = httpapi.NewError(http.StatusConflict, "NOT_ITS_KEEPER: another nsqd is the current replica of this primary")
	errCopyChanged    = httpapi.NewError(http.StatusServiceUnavailable,
		"COPIES_CHANGED: the replica assignment was changed concurrently; retry the request")
	errPrimaryUnlisted = httpapi.NewError(http.StatusConflict, "NOT_REGISTERED: no nsqd with this ID is registered at that address")
	errPrimaryListed   = httpapi.NewError(http.StatusConflict,
		"OWNER_REGISTERED: the primary is still registered and delivers its own messages")
)

func (s *Server) legacyCopyRoutes(rt *httpapi.Router) {
	rt.V1("GET", "/copies", s.metrics.Timed("/copies", "GET", s.getCopy))
	rt.V1("POST", "/copies/keep", s.metrics.Timed("/copies/keep", "POST", s.recordReplica))
	rt.V1("POST", "/copies/take", s.metrics.Timed("/copies/take", "POST", s.commitFailover))
}

// lastCopy returns the latest replica assignment of the primary id and its log index. The index
// is 0 if there is none.
//
// Deprecated: It serves only nsqds of version 0.4.0 and earlier.
func lastCopy(v *fsm.View, id string) (last cluster.Copy, index uint64) {
	if c := v.Copy(id); c.Index > 0 {
		return presence.Assignment(c), c.Index
	}
	for c, i := range copiesInJournal(v) {
		if c.ID == id {
			last, index = c, i
		}
	}
	return last, index
}

// currentCopy is lastCopy for a primary that may have a replication record. That record overrides
// an older assignment:
//
//   - While it is in sync, its replica supersedes every older copy.
//   - Otherwise the assignment is returned only for the sake of an older replica that it names, which
//     needs it for a failover. Any other answer could make an older replica delete its copy.
func currentCopy(v *fsm.View, id string) (cluster.Copy, uint64) {
	last, index := lastCopy(v, id)
	c := stored.Load(v, id)
	switch {
	case c.Epoch == 0 || last.Since.After(c.Changed):
		return last, index
	case c.State == replicaset.InSync:
		return cluster.Copy{ID: id, NSQD: c.Primary.Address, Keeper: c.Replica.Address, Since: c.Changed}, v.Index()
	}
	upgraded, _ := presence.RosterOf(v).IDAt(last.Keeper)
	if upgraded != "" || last.Keeper == last.NSQD {
		return cluster.Copy{}, 0
	}
	return last, index
}

// copiesInJournal yields the replica assignments and failovers in the audit log, with their
// indexes. It skips renewed entries, which only keep old records visible in GET /cluster.
func copiesInJournal(v *fsm.View) iter.Seq2[cluster.Copy, uint64] {
	return func(yield func(cluster.Copy, uint64) bool) {
		for _, n := range v.Journal() {
			if !strings.HasPrefix(n.ID, cluster.CopyPrefix) || strings.Contains(n.ID, cluster.Renewed) {
				continue
			}
			var c cluster.Copy
			if json.Unmarshal(n.Text, &c) == nil && !yield(c, n.Index) {
				return
			}
		}
	}
}

// getCopy serves GET /copies: the replica assignment of a primary, and the primary's state.
func (s *Server) getCopy(r *http.Request) (any, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	_, id, err := copyArgs(r)
	if err != nil {
		return nil, err
	}

	view, header, err := s.read(r.Context(), &q, func(_ *Server, v *fsm.View, _ string) (uint64, time.Time) {
		_, index := lastCopy(v, id)
		return index, time.Time{}
	})
	if err != nil {
		return nil, err
	}
	c, index := currentCopy(view, id)
	if index == 0 {
		return nil, errNoCopies
	}

	switch {
	case s.primaryDelivers(view, c, index):
		c.Owner = cluster.OwnerThere
	case replaced(view, c, index):
		c.Owner = cluster.OwnerReplaced
	default:
		c.Owner = cluster.OwnerGone
	}
	return &httpapi.Response{Value: c, Header: header}, nil
}

// recordReplica serves POST /copies/keep, by which a primary reports that its replica is in sync. It commits and
// returns the new assignment. A former replica deletes its copy when it sees the new assignment, so only the running
// primary may send this request.
func (s *Server) recordReplica(r *http.Request) (any, error) {
	params, id, err := copyArgs(r)
	if err != nil {
		return nil, err
	}
	c := cluster.Copy{ID: id, NSQD: params.Get("nsqd"), Keeper: params.Get("keeper"), Since: time.Now().UTC()}
	switch {
	case c.NSQD == "":
		return nil, errMissingNSQD
	case c.Keeper == "":
		return nil, errMissingReplica
	}

	if err := s.awaitConsistent(r.Context()); err != nil {
		return nil, err
	}
	view := s.reg.View()
	last, index := currentCopy(view, id)                             // index is 0 if the primary has no assignment
	registeredID, registered := presence.RosterOf(view).IDAt(c.NSQD) // an older nsqd registers without an ID

	// The primary must be registered at the address that the request names. Otherwise any client could make the replica
	// of a lost primary delete the only copy. If the nsqd at that address has no ID, only the address can be checked.
	if !registered || (registeredID != "" && registeredID != id) {
		return nil, errPrimaryUnlisted
	}

	// If the last assignment has another address at which an nsqd is still running, two nsqds have this ID. A new
	// assignment would make the other nsqd's replica consider its copy outdated. After a failover there is no such
	// conflict, because the messages already belong to that replica.
	assignedAtOtherAddress := index > 0 && !last.Taken && last.NSQD != c.NSQD
	if assignedAtOtherAddress && s.runsAtAddress(view, last, index) {
		return nil, httpapi.NewError(http.StatusConflict,
			"SAME_ID: nsqd "+last.NSQD+" already uses the same replication ID (copies.id); was a data path copied?")
	}

	// Primaries repeat this request. An unchanged assignment needs no commit if SetCopy has stored it, in which case
	// view.Copy finds it. An assignment that is only in the audit log is written again, because the audit log evicts
	// old entries.
	unchanged := last == cluster.Copy{ID: id, NSQD: c.NSQD, Keeper: c.Keeper, Since: last.Since}
	if unchanged && view.Copy(id).Index > 0 {
		return last, nil
	}

	// If the assignment goes to the audit log, the time makes the ID of its entry unique.
	return c, s.setCopy(r, view, c, strconv.FormatInt(c.Since.UnixNano(), 10))
}

// commitFailover serves POST /copies/take, by which a replica asks for the failover of its primary. It commits the
// failover and returns the assignment with the time of the failover. A repeated request gets the stored assignment,
// which may have its original time. It fails if the primary is still running, unless the primary has requested the
// failover (?asked=true).
func (s *Server) commitFailover(r *http.Request) (any, error) {
	params, id, err := copyArgs(r)
	if err != nil {
		return nil, err
	}
	keeper := params.Get("keeper")
	if keeper == "" {
		return nil, errMissingReplica
	}

	if err := s.awaitConsistent(r.Context()); err != nil {
		return nil, err
	}
	view := s.reg.View()
	c, index := currentCopy(view, id)
	switch {
	case index == 0: // the primary has no assignment
		return nil, errNoCopies
	case c.Keeper != keeper: // a former replica has an outdated copy
		return nil, errNotReplica
	case c.Taken:
		// The replica has repeated its request. This case precedes the next one, because a committed failover stands
		// even if the primary has returned since.
		return c, nil
	case params.Get("asked") != "true" && s.primaryDelivers(view, c, index): // both nsqds would deliver the messages
		return nil, errPrimaryListed
	}

	// The failover is written twice:
	//
	//   - decided goes to the audit log. It has the time of the failover, which GET /cluster reports.
	//   - c is the new assignment. It keeps its original time, because a later one would make this primary look
	//     like the successor of a newer nsqd at its address; see replaced().
	c.Taken = true
	// The ID of the audit log entry derives from the assignment's index, so concurrent requests add only one entry.
	entry := strconv.FormatUint(index, 10) + "/taken"
	decided := c
	decided.Since = time.Now().UTC()

	// If a member lacks SetCopy, setCopy writes c to the audit log under the same ID, and the log keeps only the first
	// entry. decided is therefore written first, so that GET /cluster has the time of the failover. It then serves as
	// the assignment too. Its new time does not mislead replaced(), which skips the failovers in the audit log.
	//
	// If all members support SetCopy, a failure between the two writes leaves the assignment without Taken. GET /cluster
	// then reports no current failover.
	if err := s.recordCopy(r, decided, entry); err != nil {
		return nil, err
	}
	if err := s.setCopy(r, view, c, entry); err != nil {
		return nil, err
	}

	s.logger.Warn("message failover: a replica now delivers the messages of its primary", "primary", c.NSQD, "replica", keeper)
	return decided, nil
}

// primaryDelivers reports whether the primary of c, which was recorded at index, is running at any
// address and delivers its own messages.
func (s *Server) primaryDelivers(v *fsm.View, c cluster.Copy, index uint64) bool {
	return len(presence.Responsive(v, s.sessions, time.Now())[c.ID]) > 0 || s.runsAtAddress(v, c, index)
}

// runsAtAddress reports whether the nsqd at c's address may be its primary and is responsive; see
// presence.Responsive.
func (s *Server) runsAtAddress(v *fsm.View, c cluster.Copy, index uint64) bool {
	for p := range v.Producers() {
		mayBePrimary := p.Info.DataId == "" || p.Info.DataId == c.ID // an older nsqd registers without an ID
		if presence.Address(p.Info) == c.NSQD && mayBePrimary && presence.Running(p, s.sessions, time.Now()) {
			return !replaced(v, c, index)
		}
	}
	return false
}

// replaced reports whether the primary of the assignment c has lost its disk. index is the log index of c.
//
// The evidence is a successor: an nsqd with the same address and another replication ID that has recorded a replica
// after c. The successor need not be running. The three loops search the three places where it may have recorded its
// replica.
//
// Deprecated: It serves only nsqds of version 0.4.0 and earlier.
func replaced(v *fsm.View, c cluster.Copy, index uint64) bool {
	replaces := func(other cluster.Copy, at uint64) bool {
		return at > index && other.NSQD == c.NSQD && other.ID != c.ID
	}

	// A successor of version 0.4.0 or earlier has an assignment. A failover gives an assignment a new index, so an
	// earlier nsqd at this address that fails over late would look like a successor. An assignment with a failover
	// must therefore also have a later time than c.
	for other := range v.Copies() {
		assignment := presence.Assignment(other)
		if replaces(assignment, other.Index) && (!assignment.Taken || assignment.Since.After(c.Since)) {
			return true
		}
	}
	// A successor of a later version has a replication record, which has a time of creation instead of an index.
	for other := range v.ReplicaSets() {
		if other.Primary.Address == c.NSQD && other.Primary.Id != c.ID && other.GetCreated() > c.Since.UnixNano() {
			return true
		}
	}
	// With older members, the assignments are in the audit log. An entry for a failover has a misleading index too.
	// It is skipped, because the log also has the original assignment.
	for other, at := range copiesInJournal(v) {
		if replaces(other, at) && !other.Taken {
			return true
		}
	}
	return false
}

// setCopy commits c, provided that the record in view is still current. If not all members
// support SetCopy, it writes an audit log entry instead, with entry as the suffix of its ID.
func (s *Server) setCopy(r *http.Request, view *fsm.View, c cluster.Copy, entry string) error {
	assignment := &fsmpb.Copy{Owner: c.ID, Nsqd: c.NSQD, Keeper: c.Keeper, Since: c.Since.UnixNano(), Taken: c.Taken}
	m := fsm.SetCopy(assignment, view.Copy(c.ID).Index)
	if s.reg.CommandSet() < fsm.CommandSetOf(m) {
		return s.recordCopy(r, c, entry)
	}
	result, err := s.commitNew(r, m)
	if err == nil && result == fsm.ResultStale {
		err = errCopyChanged
	}
	return err
}

func (s *Server) recordCopy(r *http.Request, c cluster.Copy, what string) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return s.commitNote(r, fsm.Record(cluster.CopyPrefix+c.ID+"/"+what, text))
}

func copyArgs(r *http.Request) (params url.Values, id string, err error) {
	if params, err = httpapi.Query(r); err != nil {
		return nil, "", err
	}
	id = params.Get("id")
	switch {
	case !params.Has("id"):
		err = errMissingID
	case id == "" || len(id) > maxCopyID || strings.Contains(id, "/") || !utf8.ValidString(id):
		err = errInvalidCopyID
	case len(params.Get("nsqd")) > presence.MaxField:
		err = errLongAddress("nsqd")
	case len(params.Get("keeper")) > presence.MaxField:
		err = errLongAddress("keeper")
	}
	return params, id, err
}

// errLongAddress rejects the address in the parameter name. Clients know it by the code of an
// invalid ID.
func errLongAddress(name string) error {
	return httpapi.NewError(http.StatusBadRequest,
		"INVALID_ARG_ID: the address in the parameter "+name+" must be at most "+strconv.Itoa(presence.MaxField)+" bytes")
}
