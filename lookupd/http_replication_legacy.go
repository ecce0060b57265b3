package lookupd

import (
	"encoding/json"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/cluster"
	"nsqraft/internal/httpapi"
	"nsqraft/lookupd/replica"
)

// An nsqd with --copies=2 (the primary, or owner) replicates its messages to another nsqd (the
// replica, or keeper). The registry stores that assignment, and decides the failover to the
// replica exactly once. While some members do not support SetCopy, these records go to the audit
// log, and older records remain there. Of audit log entries with the same ID, the first is kept.

var (
	errMissingReplica = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_KEEPER")
	errMissingNSQD    = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_NSQD")
	errNoCopies       = httpapi.NewError(http.StatusNotFound, "NO_COPIES")
	errNotReplica     = httpapi.NewError(http.StatusConflict, "NOT_ITS_KEEPER: another nsqd is the current replica of this primary")
	errCopyChanged    = httpapi.NewError(http.StatusServiceUnavailable, "COPIES_CHANGED: the replica assignment was changed concurrently; retry the request")
	errPrimaryListed  = httpapi.NewError(http.StatusConflict, "OWNER_REGISTERED: the primary is still registered and delivers its own messages")
)

func (a *httpAPI) legacyCopyRoutes(rt *httpapi.Router) {
	rt.V1("GET", "/copies", a.metrics.timed("/copies", "GET", a.getCopy))
	rt.V1("POST", "/copies/keep", a.metrics.timed("/copies/keep", "POST", a.recordReplica))
	rt.V1("POST", "/copies/take", a.metrics.timed("/copies/take", "POST", a.commitFailover))
}

// lastCopy returns the latest replica assignment of the primary id and its log index. The index
// is 0 if there is none.
func lastCopy(v *fsm.View, id string) (last cluster.Copy, index uint64) {
	if c := v.Copy(id); c.Index > 0 {
		return saidOf(c), c.Index
	}
	for c, i := range copiesInJournal(v) {
		if c.ID == id {
			last, index = c, i
		}
	}
	return last, index
}

func saidOf(c fsm.Copy) cluster.Copy {
	return cluster.Copy{ID: c.Owner, NSQD: c.Nsqd, Keeper: c.Keeper, Since: time.Unix(0, c.Since).UTC(), Taken: c.Taken}
}

// copiesInJournal yields the replica assignments and failovers in the audit log, with their
// indexes. It skips renewed entries, which only keep old records visible in GET /cluster.
func copiesInJournal(v *fsm.View) iter.Seq2[cluster.Copy, uint64] {
	return func(yield func(cluster.Copy, uint64) bool) {
		for _, n := range v.Journal() {
			c := cluster.Copy{}
			if strings.HasPrefix(n.ID, cluster.CopyPrefix) && !strings.Contains(n.ID, cluster.Renewed) && json.Unmarshal(n.Text, &c) == nil && !yield(c, n.Index) {
				return
			}
		}
	}
}

// replicasOfAbsent returns the latest replica assignment of each absent nsqd whose failover has not
// happened or is incomplete. The replica may be absent too. An nsqd that has returned to
// --copies=1 is recorded as its own replica, and is omitted.
func replicasOfAbsent(v *fsm.View, absent []cluster.Absence) (kept []cluster.Copy) {
	if len(absent) == 0 {
		return nil
	}
	newest := make(map[string]fsm.Copy) // by HTTP address
	for c := range v.Copies() {
		if c.Index > newest[c.Nsqd].Index {
			newest[c.Nsqd] = c
		}
	}
	half := replica.HalfTaken(v, time.Now())
	for _, a := range absent {
		c := newest[a.NSQD]
		if c.Index > 0 && c.Keeper != c.Nsqd && (!c.Taken || slices.ContainsFunc(half, func(h cluster.Copy) bool { return h.ID == c.Owner })) {
			kept = append(kept, saidOf(c))
		}
	}
	return kept
}

// getCopy serves GET /copies: the replica assignment of a primary, and the primary's state.
func (a *httpAPI) getCopy(r *http.Request) (any, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	_, id, err := copyArgs(r)
	if err != nil {
		return nil, err
	}
	view, header, err := a.read(r.Context(), &q, func(_ *httpAPI, v *fsm.View, _ string) (uint64, time.Time) {
		_, index := lastCopy(v, id)
		return index, time.Time{}
	})
	if err != nil {
		return nil, err
	}
	c, index := lastCopy(view, id)
	if index == 0 {
		return nil, errNoCopies
	}
	switch {
	case a.primaryDelivers(view, c, index):
		c.Owner = cluster.OwnerThere
	case replaced(view, c, index):
		c.Owner = cluster.OwnerReplaced
	default:
		c.Owner = cluster.OwnerGone
	}
	return &httpapi.Response{Value: c, Header: header}, nil
}

// recordReplica serves POST /copies/keep, by which a primary reports that its replica is in sync.
func (a *httpAPI) recordReplica(r *http.Request) (any, error) {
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
	if err := a.awaitConsistent(r.Context()); err != nil {
		return nil, err
	}
	view := a.reg.View()
	last, index := lastCopy(view, id)
	switch {
	case index > 0 && !last.Taken && last.NSQD != c.NSQD && a.primaryDelivers(view, last, index):
		// The first nsqd's replica would consider its messages outdated.
		return nil, httpapi.NewError(http.StatusConflict, "SAME_ID: nsqd "+last.NSQD+" already uses the same replication ID (copies.id); was a data path copied?")
	case view.Copy(id).Index > 0 && last == (cluster.Copy{ID: id, NSQD: c.NSQD, Keeper: c.Keeper, Since: last.Since}):
		return last, nil // primaries repeat this request
	}
	return c, a.setCopy(r, view, c, strconv.FormatInt(c.Since.UnixNano(), 10))
}

// commitFailover serves POST /copies/take, which commits the failover to a replica. It fails if the
// primary is still running, unless the primary requested the failover (?asked=true).
func (a *httpAPI) commitFailover(r *http.Request) (any, error) {
	params, id, err := copyArgs(r)
	if err != nil {
		return nil, err
	}
	keeper := params.Get("keeper")
	if keeper == "" {
		return nil, errMissingReplica
	}
	if err := a.awaitConsistent(r.Context()); err != nil {
		return nil, err
	}
	view := a.reg.View()
	c, index := lastCopy(view, id)
	switch {
	case index == 0:
		return nil, errNoCopies
	case c.Keeper != keeper:
		return nil, errNotReplica
	case c.Taken:
		return c, nil
	case params.Get("asked") != "true" && a.primaryDelivers(view, c, index): // asked: the primary requested the failover
		return nil, errPrimaryListed
	}
	c.Taken = true
	decision, decided := strconv.FormatUint(index, 10)+"/taken", c
	decided.Since = time.Now().UTC()
	if err := a.recordCopy(r, decided, decision); err != nil { // for GET /cluster, which checks that the failover took effect
		return nil, err
	}
	if err := a.setCopy(r, view, c, decision); err != nil {
		return nil, err
	}
	a.logger.Warn("message failover: a replica now delivers the messages of its primary", "nsqd", c.NSQD, "keeper", keeper)
	return decided, nil
}

// primaryDelivers reports whether the primary of c, which was recorded at index, is running and
// delivers its own messages.
func (a *httpAPI) primaryDelivers(v *fsm.View, c cluster.Copy, index uint64) bool {
	return replica.Registered(v, c.NSQD) && a.nsqdActive(v, c.NSQD) && !replaced(v, c, index)
}

// nsqdActive reports whether the nsqd with that HTTP address is active on a live member and has not
// missed its PINGs here. Being registered is not enough. After a power failure its connections
// stay open, and if its member was on the same host, nothing ends its session.
func (a *httpAPI) nsqdActive(v *fsm.View, nsqd string) bool {
	for p := range v.Producers() {
		if replica.Announced(p.Info) == nsqd && p.Active && !p.Orphaned() && !a.missedPings(p) {
			return true
		}
	}
	return false
}

// replaced reports whether an nsqd with another replication ID has since recorded a replica under
// the address of c's primary, which means that the primary lost its disk. The newer nsqd may have
// failed too. If it was failed over, the time of its assignment counts, not the time of the
// failover.
func replaced(v *fsm.View, c cluster.Copy, index uint64) bool {
	replaces := func(other cluster.Copy, at uint64) bool {
		return at > index && other.NSQD == c.NSQD && other.ID != c.ID
	}
	for other := range v.Copies() {
		if said := saidOf(other); replaces(said, other.Index) && (!said.Taken || said.Since.After(c.Since)) {
			return true
		}
	}
	for other, at := range copiesInJournal(v) {
		if replaces(other, at) && !other.Taken { // the audit log also has the assignment before a failover
			return true
		}
	}
	return false
}

// setCopy commits c, provided that the record in view is still current. If not all members
// support SetCopy, it writes an audit log entry instead, with entry as the suffix of its ID.
func (a *httpAPI) setCopy(r *http.Request, view *fsm.View, c cluster.Copy, entry string) error {
	m := fsm.SetCopy(&fsmpb.Copy{Owner: c.ID, Nsqd: c.NSQD, Keeper: c.Keeper, Since: c.Since.UnixNano(), Taken: c.Taken}, view.Copy(c.ID).Index)
	if a.reg.CommandSet() < fsm.CommandSetOf(m) {
		return a.recordCopy(r, c, entry)
	}
	result, err := a.commitNew(r, m)
	if err == nil && result == fsm.ResultStale {
		err = errCopyChanged
	}
	return err
}

func (a *httpAPI) recordCopy(r *http.Request, c cluster.Copy, what string) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return a.commitNote(r, fsm.Record(cluster.CopyPrefix+c.ID+"/"+what, text))
}

func copyArgs(r *http.Request) (params url.Values, id string, err error) {
	if params, err = httpapi.Query(r); err != nil {
		return nil, "", err
	}
	id, err = idArg(params)
	if err == nil && (len(id) > 64 || strings.Contains(id, "/") || len(params.Get("nsqd")) > maxField || len(params.Get("keeper")) > maxField) {
		err = errInvalidID
	}
	return params, id, err
}
