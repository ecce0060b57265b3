package lookupd

import (
	"cmp"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/cluster"
	"nsqraft/internal/httpapi"
	"nsqraft/internal/wire"
)

// lookupToWrite answers ?access=w: the nsqds that take messages of a topic, the best first.
// A topic that is not there yet can be written to as well; an nsqd makes it.
func (a *httpAPI) lookupToWrite(r *http.Request, q *query) (any, error) {
	if !wire.ValidTopic(q.topic) {
		return nil, errInvalidTopic
	}
	view, header, err := a.readMerged(r.Context(), q, (*httpAPI).watchNodes)
	if err != nil {
		return nil, err
	}
	answer := cluster.Lookup{Channels: []string{}, Producers: []cluster.NSQD{}}
	if topic := view.Topic(q.topic); topic != nil {
		answer.Channels = nonNil(topic.Channels())
	}
	for _, c := range a.writable(view, r.RemoteAddr, q) {
		answer.Producers = append(answer.Producers, listedNSQD(c.info))
	}
	return &httpapi.Response{Value: answer, Header: header}, nil
}

// A writable is an nsqd that takes messages, and what speaks for another one.
type writable struct {
	info     *fsmpb.Producer
	doubtful bool // it is silent, or the member that it was connected to is gone, and so it may be
	distance int  // from who asks: 0 its host, then its zone, its region, elsewhere
	new      bool // it has not got the topic, and so no consumers of it yet
}

// writable returns the nsqds in the order in which to try them. Among equals it is another
// each time, so that not all write to one.
func (a *httpAPI) writable(view *fsm.View, remote string, q *query) []writable {
	var found []writable
	now := a.reg.Now()
	for p := range view.Producers() {
		if !p.Active || p.State != "" {
			continue
		}
		c := writable{info: p.Info, doubtful: p.Orphaned() || a.silent(p), distance: q.distance(p.Info, remote), new: true}
		hidden := false
		for topic, at := range p.Topics() {
			if topic == q.topic {
				c.new = false
				hidden, _ = a.tombstoned(at, now)
			}
		}
		if !hidden {
			found = append(found, c)
		}
	}
	rand.Shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	slices.SortStableFunc(found, func(a, b writable) int {
		return cmp.Or(compareBool(a.doubtful, b.doubtful), cmp.Compare(a.distance, b.distance), compareBool(a.new, b.new))
	})
	return found
}

// silent reports whether this member is connected to p and two pings have not come.
func (a *httpAPI) silent(p *fsm.Producer) bool {
	var last int64
	for _, id := range p.Sessions() {
		last = max(last, a.sessions.lastUpdate(id))
	}
	return last != 0 && time.Since(time.Unix(0, last)) > missedPings
}

func (q *query) distance(p *fsmpb.Producer, remote string) int {
	switch {
	case hostOf(p.GetRemoteAddress()) == hostOf(remote):
		return 0
	case q.zone != "" && p.GetTopologyZone() == q.zone:
		return 1
	case q.region != "" && p.GetTopologyRegion() == q.region:
		return 2
	}
	return 3
}

// compareBool puts false first.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
