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

// An nsqd with --copies=2 has another keep copies of its messages. The registry knows which, and
// decides once, for that one, that it delivers them. While some members know no SetCopy, and for
// what was said before, that is in the journal: of a decision there the first with its id counts.

var (
	errMissingKeeper = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_KEEPER")
	errMissingNSQD   = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_NSQD")
	errNoCopies      = httpapi.NewError(http.StatusNotFound, "NO_COPIES")
	errNotKeeper     = httpapi.NewError(http.StatusConflict, "NOT_ITS_KEEPER: another nsqd is the current replica of this primary")
	errCopyChanged   = httpapi.NewError(http.StatusServiceUnavailable, "COPIES_CHANGED: the replica assignment was changed concurrently; retry the request")
	errOwnerListed   = httpapi.NewError(http.StatusConflict, "OWNER_REGISTERED: the primary is still registered and delivers its own messages")
)

func (a *httpAPI) copyRoutes(rt *httpapi.Router) {
	rt.V1("GET", "/copies", a.metrics.timed("/copies", "GET", a.getCopy))
	rt.V1("POST", "/copies/keep", a.metrics.timed("/copies/keep", "POST", a.noteKeeper))
	rt.V1("POST", "/copies/take", a.metrics.timed("/copies/take", "POST", a.takeCopy))
}

// lastCopy returns what was said last of an owner's copies, and the index of that; 0: nothing was.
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

// copiesInJournal leaves out what was written anew for GET /cluster: that is no news.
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

// keptOf returns the newest copies of what the absent have, if nobody delivers them yet: the nsqd that has them may
// be gone, too. One that has gone back to --copies=1 is its own keeper.
func keptOf(v *fsm.View, absent []cluster.Absence) (kept []cluster.Copy) {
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

// getCopy tells an owner, or whoever asks, who has its copies.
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
	case a.delivers(view, c, index):
		c.Owner = cluster.OwnerThere
	case replaced(view, c, index):
		c.Owner = cluster.OwnerReplaced
	default:
		c.Owner = cluster.OwnerGone
	}
	return &httpapi.Response{Value: c, Header: header}, nil
}

// noteKeeper is an owner's word that a keeper has copies of everything.
func (a *httpAPI) noteKeeper(r *http.Request) (any, error) {
	params, id, err := copyArgs(r)
	if err != nil {
		return nil, err
	}
	c := cluster.Copy{ID: id, NSQD: params.Get("nsqd"), Keeper: params.Get("keeper"), Since: time.Now().UTC()}
	switch {
	case c.NSQD == "":
		return nil, errMissingNSQD
	case c.Keeper == "":
		return nil, errMissingKeeper
	}
	if err := a.awaitConsistent(r.Context()); err != nil {
		return nil, err
	}
	view := a.reg.View()
	last, index := lastCopy(view, id)
	switch {
	case index > 0 && !last.Taken && last.NSQD != c.NSQD && a.delivers(view, last, index):
		// The older one's keeper would take its copies for outdated.
		return nil, httpapi.NewError(http.StatusConflict, "SAME_ID: nsqd "+last.NSQD+" already uses the same replication ID (copies.id); was a data path copied?")
	case view.Copy(id).Index > 0 && last == (cluster.Copy{ID: id, NSQD: c.NSQD, Keeper: c.Keeper, Since: last.Since}):
		return last, nil // an owner says so again and again
	}
	return c, a.setCopy(r, view, c, strconv.FormatInt(c.Since.UnixNano(), 10))
}

// takeCopy decides that a keeper delivers what an owner had to, unless that is there.
func (a *httpAPI) takeCopy(r *http.Request) (any, error) {
	params, id, err := copyArgs(r)
	if err != nil {
		return nil, err
	}
	keeper := params.Get("keeper")
	if keeper == "" {
		return nil, errMissingKeeper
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
		return nil, errNotKeeper
	case c.Taken:
		return c, nil
	case params.Get("asked") != "true" && a.delivers(view, c, index): // else by the owner itself
		return nil, errOwnerListed
	}
	c.Taken = true
	decision, decided := strconv.FormatUint(index, 10)+"/taken", c
	decided.Since = time.Now().UTC()
	if err := a.recordCopy(r, decided, decision); err != nil { // for GET /cluster, which looks whether it holds
		return nil, err
	}
	if err := a.setCopy(r, view, c, decision); err != nil {
		return nil, err
	}
	a.logger.Warn("message failover: a replica now delivers the messages of its primary", "nsqd", c.NSQD, "keeper", keeper)
	return decided, nil
}

// delivers reports whether the owner of c, which the journal has at index, is there and delivers its messages itself.
func (a *httpAPI) delivers(v *fsm.View, c cluster.Copy, index uint64) bool {
	return replica.Registered(v, c.NSQD) && a.heard(v, c.NSQD) && !replaced(v, c, index)
}

// heard reports whether a member hears the nsqd that is registered with an address. Nobody closes the connections
// of one whose host has lost its power, and nobody ends its registration if its nsqlookupd was on that host too.
func (a *httpAPI) heard(v *fsm.View, nsqd string) bool {
	for p := range v.Producers() {
		if replica.Announced(p.Info) == nsqd && p.Active && !p.Orphaned() && !a.silent(p) {
			return true
		}
	}
	return false
}

// replaced reports whether another nsqd has had copies since under the address of c's owner: that has lost its disk.
// The other may be gone too. If its messages are taken over, what counts is when it had copies, not when that was.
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
		if replaces(other, at) && !other.Taken { // what was said before that is there, too
			return true
		}
	}
	return false
}

// setCopy has the registry know c in the place of what view has; entry names that in a journal.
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
