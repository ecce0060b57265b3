package api

import (
	"encoding/json"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/waiting"
)

// This file serves the discovery routes of upstream NSQ: /lookup, /channels, /topics and /nodes.
//
// Every consumer polls /lookup, and the registry changes far less often. A request therefore takes the member's
// immutable view, without a quorum or a lock that Apply holds, and usually returns a body that is already encoded.
// A cached body must be replaced when its part of the registry changes. It must also be replaced when one of its
// tombstones expires, which changes the response without a log entry. See "Reads" in lookupd/DESIGN.md.

func listedNSQD(p *fsmpb.Producer) cluster.NSQD {
	return cluster.NSQD{
		RemoteAddress:    p.RemoteAddress,
		Hostname:         p.Hostname,
		BroadcastAddress: p.BroadcastAddress,
		TCPPort:          int(p.TcpPort),
		HTTPPort:         int(p.HttpPort),
		Version:          p.Version,
		TopologyZone:     p.TopologyZone,
		TopologyRegion:   p.TopologyRegion,
	}
}

// An encoding is a cached JSON body. It is valid until it expires or the registry changes.
type encoding struct {
	body  any       // an httpapi.JSON, stored as the interface type that responses need
	until time.Time // expiry; zero: never
}

// valid reports whether e may still be served.
func (e *encoding) valid(now func() time.Time) bool {
	return e.until.IsZero() || now().Before(e.until)
}

// A responseCache caches the latest encoding of a response, so that it is encoded once per change
// instead of once per request. The zero value is empty.
type responseCache struct {
	newest atomic.Pointer[cachedResponse]
	mu     sync.Mutex // held while encoding, so that one request does it for all
}

type cachedResponse struct {
	encoding
	changed uint64 // index of the last change that the encoding includes
}

// get returns the body of the response that last changed at index changed. It calls encode if
// that body is not cached.
func (c *responseCache) get(changed uint64, now func() time.Time, encode func() (encoding, error)) (any, error) {
	if e := c.newest.Load(); e != nil && e.changed == changed && e.valid(now) {
		return e.body, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.newest.Load(); e != nil && e.changed == changed && e.valid(now) {
		return e.body, nil
	}
	e, err := encode()
	if err != nil {
		return nil, err
	}
	c.newest.Store(&cachedResponse{e, changed})
	return e.body, nil
}

// encode marshals v into an encoding that expires at until.
func encode(v any, until time.Time) (encoding, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return encoding{}, err
	}
	return encoding{httpapi.JSON(body), until}, nil
}

// tombstoned reports whether the tombstone with timestamp at hides its producer at now, and when
// it expires. A zero at means no tombstone.
func (s *Server) tombstoned(at, now time.Time) (hidden bool, until time.Time) {
	if at.IsZero() {
		return false, time.Time{}
	}
	until = s.reg.Tombstoned(at).Add(s.tombstoneLifetime)
	return now.Before(until), until
}

// earlier returns the earlier of two times. A zero time means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// lookup serves GET /lookup: the channels of a topic, and the nsqds from which consumers can read it. A known
// topic without an nsqd has an empty list. Only an unknown topic has status 404.
func (s *Server) lookup(r *http.Request) (any, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	if !q.hasTopic {
		return nil, errMissingTopic
	}
	if q.forPublisher { // a publisher may also use the nsqds that do not have the topic yet
		return s.lookupForPublisher(r, &q)
	}

	if q.blocking && !s.listsNSQD(s.stateFor(&query{merged: true}).View.Topic(q.topic)) { // the response follows the topic's creation
		s.noteWaiting(&q)
	}
	view, header, err := s.readMerged(r.Context(), &q, (*Server).watchTopic)
	if err != nil {
		s.noteWaiting(&q)
		return nil, err
	}

	// The wildcard selects all topics. If the registry has none, the request continues below and gets status 404, as
	// in upstream NSQ.
	if q.topic == wildcardTopic && len(view.TopicNames()) > 0 {
		return &httpapi.Response{Value: cluster.Lookup{
			Channels: nonNil(allChannels(view)), Producers: s.allProducers(view, s.reg.Now()),
		}, Header: header}, nil
	}

	topic := view.Topic(q.topic) // nil for an unknown or invalid name
	if topic == nil {
		s.noteWaiting(&q)
	}
	if topic == nil && !q.consistent && s.lagging() {
		// This member is far behind the leader. The topic may be in the log entries that the member lacks, so status
		// 404 could be wrong. A consistent read has already waited for those entries.
		return nil, errNodeNotReady
	}
	if topic == nil {
		return nil, &httpapi.Error{Status: http.StatusNotFound, Text: "TOPIC_NOT_FOUND", Header: header}
	}

	response, err := s.lookupResponse(topic)
	if err != nil {
		return nil, err
	}
	if response.empty {
		s.noteWaiting(&q)
	}
	return &httpapi.Response{Value: response.body, Header: header}, nil
}

// listsNSQD reports whether /lookup lists an nsqd for the topic, which may be nil.
func (s *Server) listsNSQD(topic *fsm.Topic) bool {
	if topic == nil {
		return false
	}
	response, err := s.lookupResponse(topic)
	return err == nil && !response.empty
}

// noteWaiting records that a lookup has found no nsqd, unless it does not come from a consumer.
func (s *Server) noteWaiting(q *query) {
	if q.topic != "" && !q.inspects {
		s.consumers.Note(waiting.Wait{Topic: q.topic})
	}
}

// A cachedLookup is the /lookup body of a topic.
type cachedLookup struct {
	encoding
	suspects uint64 // version of the suspectSet that ordered it
	empty    bool   // it lists no nsqd
}

// lookupResponse returns the /lookup body of topic, and caches it until the topic or the suspects change.
// Concurrent requests may both encode it, with the same result.
//
// The cache is the topic's Memo, which the registry resets when the topic's channels or nsqds change.
func (s *Server) lookupResponse(topic *fsm.Topic) (*cachedLookup, error) {
	suspects := s.suspects()
	if e := topic.Memo().Load(); e != nil {
		if e := (*e).(*cachedLookup); e.suspects == suspects.version && e.valid(s.reg.Now) {
			return e, nil
		}
	}
	now := s.reg.Now()
	var nsqds []*fsmpb.Producer
	var until time.Time
	for _, p := range topic.Producers() {
		hidden, end := s.tombstoned(p.TombstonedAt, now)
		if hidden {
			until = earlier(until, end)
		}
		if p.Active && !hidden {
			nsqds = append(nsqds, p.Info)
		}
	}
	e, err := encode(cluster.Lookup{Channels: nonNil(topic.Channels()), Producers: suspects.list(nsqds)}, until)
	if err != nil {
		return nil, err
	}
	response := &cachedLookup{encoding: e, suspects: suspects.version, empty: len(nsqds) == 0}
	var slot any = response
	topic.Memo().Store(&slot)
	return response, nil
}

// watchTopic is the watch of /lookup and /channels. For an unknown topic, it reports the last change of the list
// of topics, which may have been its deletion.
func (s *Server) watchTopic(v *fsm.View, name string) (changed uint64, next time.Time) {
	topic := v.TopicOrDormant(name)
	if topic == nil {
		return v.TopicsChanged(), time.Time{}
	}
	now := s.reg.Now()
	for _, p := range topic.Producers() {
		if hidden, end := s.tombstoned(p.TombstonedAt, now); hidden {
			next = earlier(next, end)
		}
	}
	return topic.Changed(), next
}

// listChannels serves GET /channels, from which an nsqd learns the channels and pauses of a new topic.
func (s *Server) listChannels(r *http.Request) (any, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	if !q.hasTopic {
		return nil, errMissingTopic
	}
	view, header, err := s.readMerged(r.Context(), &q, (*Server).watchTopic)
	if err != nil {
		return nil, err
	}
	var answer cluster.Channels
	if q.topic == wildcardTopic {
		answer.Channels = allChannels(view)
	} else if topic := view.TopicOrDormant(q.topic); topic != nil {
		answer.Channels = topic.Channels()
		answer.PausedChannels = view.Paused(q.topic)
		if paused := answer.PausedChannels; len(paused) > 0 && paused[0] == "" { // the empty name stands for the topic
			answer.Paused = true
			answer.PausedChannels = paused[1:]
		}
	}
	answer.Channels = nonNil(answer.Channels)
	return &httpapi.Response{Value: answer, Header: s.rules.WithProtection(header)}, nil
}

func (s *Server) listTopics(r *http.Request) (any, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	if params := r.URL.Query(); params.Has("pattern") { // the client will consume the matching topics
		s.consumers.Note(waiting.Wait{Pattern: params.Get("pattern"), Channel: params.Get("channel")})
	}
	view, header, err := s.readMerged(r.Context(), &q, (*Server).watchTopics)
	if err != nil {
		return nil, err
	}
	body, err := s.topics.get(view.TopicsChanged(), s.reg.Now, func() (encoding, error) {
		return encode(cluster.Topics{Topics: nonNil(view.TopicNames())}, time.Time{})
	})
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Value: body, Header: header}, nil
}

func (s *Server) watchTopics(v *fsm.View, _ string) (changed uint64, next time.Time) {
	return v.TopicsChanged(), time.Time{}
}

func (s *Server) listNodes(r *http.Request) (any, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	view, header, err := s.readMerged(r.Context(), &q, (*Server).watchNodes)
	if err != nil {
		return nil, err
	}
	body, err := s.nodes.get(view.NodesChanged(), s.reg.Now, func() (encoding, error) {
		return s.encodeNodes(view)
	})
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Value: body, Header: header}, nil
}

// encodeNodes encodes the /nodes body: all active real nsqds, including those without topics.
func (s *Server) encodeNodes(v *fsm.View) (encoding, error) {
	now := s.reg.Now()
	nodes := []cluster.ListedNSQD{}
	var until time.Time
	for p := range v.Producers() {
		if !p.Active || presence.Simulated(p.Info) {
			continue
		}
		n := cluster.ListedNSQD{NSQD: listedNSQD(p.Info), Tombstones: []bool{}, Topics: []string{}, State: p.State}
		for topic, at := range p.Topics() {
			hidden, end := s.tombstoned(at, now)
			if hidden {
				until = earlier(until, end)
			}
			n.Topics = append(n.Topics, topic)
			n.Tombstones = append(n.Tombstones, hidden)
		}
		nodes = append(nodes, n)
	}
	return encode(cluster.Nodes{Producers: nodes}, until)
}

func (s *Server) watchNodes(v *fsm.View, _ string) (changed uint64, next time.Time) {
	now := s.reg.Now()
	for t := range v.Tombstones() {
		if hidden, end := s.tombstoned(t.Time, now); hidden {
			next = earlier(next, end)
		}
	}
	return v.NodesChanged(), next
}

// nonNil replaces a nil slice with an empty one, so that JSON has [] instead of null.
func nonNil(list []string) []string {
	if list == nil {
		return []string{}
	}
	return list
}
