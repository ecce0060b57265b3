package api

import (
	"cmp"
	"math/rand/v2"
	"net/http"
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/presence"
)

// lookupForPublisher serves /lookup?access=w: the nsqds that accept publishes to a topic, best first.
// The topic need not exist, because nsqd creates it on the first publish.
func (s *Server) lookupForPublisher(r *http.Request, q *query) (any, error) {
	if !wire.ValidTopic(q.topic) {
		return nil, errInvalidTopic
	}
	view, header, err := s.readMerged(r.Context(), q, (*Server).watchNodes)
	if err != nil {
		return nil, err
	}
	answer := cluster.Lookup{Channels: []string{}}
	if topic := view.Topic(q.topic); topic != nil {
		answer.Channels = nonNil(topic.Channels())
	}
	var nsqds []*fsmpb.Producer
	for _, c := range s.writable(view, r.RemoteAddr, q) {
		nsqds = append(nsqds, c.info)
	}
	answer.Producers = s.suspects().list(nsqds)
	return &httpapi.Response{Value: answer, Header: header}, nil
}

// A writable is an nsqd that accepts publishes, with the criteria that rank it.
type writable struct {
	info     *fsmpb.Producer
	distance int  // from the client: 0 same host, 1 same zone, 2 same region, 3 elsewhere
	new      bool // it does not have the topic yet, and so no consumers of it
}

// writable returns the nsqds that accept publishes, the nearest first. Ties are shuffled
// to spread the load.
func (s *Server) writable(view *fsm.View, remote string, q *query) []writable {
	var found []writable
	now := s.reg.Now()
	for p := range view.Producers() {
		if !p.Active || p.State != "" || presence.Simulated(p.Info) {
			continue
		}
		c := writable{info: p.Info, distance: q.distance(p.Info, remote), new: true}
		hidden := false
		for topic, at := range p.Topics() {
			if topic == q.topic {
				c.new = false
				hidden, _ = s.tombstoned(at, now)
			}
		}
		if !hidden {
			found = append(found, c)
		}
	}
	rand.Shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	slices.SortStableFunc(found, func(a, b writable) int {
		return cmp.Or(cmp.Compare(a.distance, b.distance), compareBool(a.new, b.new))
	})
	return found
}

func (q *query) distance(p *fsmpb.Producer, remote string) int {
	switch {
	case presence.Host(p.GetRemoteAddress()) == presence.Host(remote):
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
