package nsqadmin

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/httpapi"
	"nsqraft/internal/judge"
	"nsqraft/internal/phrase"
	"nsqraft/internal/wire"
)

const (
	// refreshWait limits how long an action waits afterwards for the View to show its effect.
	refreshWait = time.Second
	// holdersWait limits how long an action waits beforehand for nsqds to report whether they
	// have the topic or channel.
	holdersWait = time.Second
	// maxPublished bounds the messages of one publish action.
	maxPublished = 1000
)

// An action is an administrative request. Action names match those in upstream nsqadmin's
// notifications.
type action struct {
	name           string // a key of actions
	topic, channel string
	node           string   // an nsqd's HTTP address, or a member's id
	nodes          []string // restricts the action to these nsqds; nil: all that have the topic or channel
	body           []byte   // publish
	count          int      // publish; 0 means 1
	deferred       time.Duration
	messages       []string // queued messages, each as "nsqd id"
	to             string   // destination topic of move_messages
	problems       []string // IDs of the problems to silence or unsilence
	notice         *judge.Notice
}

// An actionKind describes one type of action: its required role, its object and its
// implementation.
type actionKind struct {
	role  role
	about object
	done  string // audit log text in the past tense; %s is the object
	act   func(s *Server, ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result
}

// An object is the type of thing that an action applies to. It must exist, unless the action
// creates it.
type object int

const (
	aTopic object = iota
	aChannel
	makesTopic // requires only a valid name
	makesChannel
	anNsqd
	topicOnNsqd
	aMember
	aMemberOrNone
	aProblem
)

var actions = map[string]actionKind{
	"create_topic":             {operator, makesTopic, "created topic %s", (*Server).createTopic},
	"create_channel":           {operator, makesChannel, "created channel %s", (*Server).createChannel},
	"delete_topic":             {admin, aTopic, "deleted topic %s", (*Server).deleteTopic},
	"delete_channel":           {admin, aChannel, "deleted channel %s", (*Server).deleteChannel},
	"pause_topic":              {operator, aTopic, "paused topic %s", (*Server).pause},
	"unpause_topic":            {operator, aTopic, "unpaused topic %s", (*Server).pause},
	"pause_channel":            {operator, aChannel, "paused channel %s", (*Server).pause},
	"unpause_channel":          {operator, aChannel, "unpaused channel %s", (*Server).pause},
	"empty_topic":              {admin, aTopic, "emptied topic %s", (*Server).empty},
	"empty_channel":            {admin, aChannel, "emptied channel %s", (*Server).empty},
	"tombstone_topic_producer": {admin, topicOnNsqd, "tombstoned topic %s", (*Server).tombstone},
	"publish":                  {operator, makesTopic, "published to topic %s", (*Server).publish},
	"delete_messages":          {admin, aChannel, "deleted %s", (*Server).changeMessages},
	"hurry_messages":           {operator, aChannel, "prioritized %s", (*Server).changeMessages},
	"move_messages":            {admin, aChannel, "moved %s", (*Server).changeMessages},
	"acknowledge_problem":      {operator, aProblem, "silenced %s", (*Server).acknowledge},
	"withdraw_notice":          {operator, aProblem, "removed the silence on %s", (*Server).acknowledge},
	"drain_nsqd":               {admin, anNsqd, "started draining nsqd %s", (*Server).drain},
	"transfer_leadership":      {admin, aMemberOrNone, "transferred leadership to %s", (*Server).transfer},
	"remove_member":            {admin, aMember, "removed member %s", (*Server).removeMember},
	"snapshot":                 {admin, aMember, "created a snapshot on member %s", (*Server).snapshot},
}

var (
	errInvalidTopic    = httpapi.NewError(http.StatusBadRequest, "INVALID_TOPIC")
	errInvalidChannel  = httpapi.NewError(http.StatusBadRequest, "INVALID_CHANNEL")
	errInvalidCount    = httpapi.NewError(http.StatusBadRequest, "INVALID_COUNT")
	errInvalidDefer    = httpapi.NewError(http.StatusBadRequest, "INVALID_DEFER")
	errEmptyMessage    = httpapi.NewError(http.StatusBadRequest, "MSG_EMPTY")
	errTopicNotFound   = httpapi.NewError(http.StatusNotFound, "TOPIC_NOT_FOUND")
	errChannelNotFound = httpapi.NewError(http.StatusNotFound, "CHANNEL_NOT_FOUND")
	errNodeNotFound    = httpapi.NewError(http.StatusNotFound, "NODE_NOT_FOUND")
	errNotClustered    = httpapi.NewError(http.StatusNotFound, "NOT_CLUSTERED")

	errNoNode = errors.New("no nsqd is available")
)

// do validates a, checks the user's role, performs the action, records it in the audit log and
// sends notifications. It then waits up to refreshWait for the View to show the effect, and
// returns the result of each daemon.
//
// The error is an *httpapi.Error: 400 INVALID_..., 403 FORBIDDEN, or 404 TOPIC_NOT_FOUND,
// CHANNEL_NOT_FOUND or NODE_NOT_FOUND.
func (s *Server) do(r *http.Request, a action) ([]clusterinfo.Result, error) {
	kind, ok := actions[a.name]
	if !ok {
		return nil, errInvalidAction
	}
	user, role := s.who(r)
	if role < kind.role {
		return nil, errForbidden
	}
	// An action runs to completion even if its client disconnects. Each request to a daemon has
	// a timeout, and an action makes at most two in sequence once its targets are known.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), 2*holdersWait+3*s.opts.RequestTimeout)
	defer cancel()
	v, err := s.findFor(ctx, &a, kind.about)
	if err != nil {
		return nil, err
	}
	results := kind.act(s, ctx, &a, v)
	now := time.Now()
	rows := resultsJSON(results)
	s.metrics.countAction(a.name, results)
	done := &event{Event: cluster.Event{
		At: now, Kind: "action", Action: a.name, Topic: a.topic, Channel: a.channel, Node: a.node,
		User: user, Remote: r.RemoteAddr, Text: a.sentence(kind, user, results), Results: rows,
	}}
	done.log(s.log)
	s.activity.add(done)
	if a.name == "create_channel" { // upstream sends a notification for the topic too
		s.notifier.notify(r, user, &action{name: "create_topic", topic: a.topic}, rows, now)
	}
	s.notifier.notify(r, user, &a, rows, now)
	s.refresh(ctx, a.topic)
	return results, nil
}

// refresh waits up to refreshWait for the View to show a change just made to topic. topic is ""
// if the change did not concern a topic.
func (s *Server) refresh(ctx context.Context, topic string) {
	ctx, cancel := context.WithTimeout(ctx, refreshWait)
	defer cancel()
	var changed []string
	if topic != "" {
		changed = append(changed, topic)
	}
	s.poller.Refresh(ctx, changed...) // an error only means that the wait timed out
}

// findFor validates a, checks that its object exists, and returns the newest View. If the View
// lacks the object, findFor polls the daemons, because it may have been created since.
func (s *Server) findFor(ctx context.Context, a *action, about object) (*clusterinfo.View, error) {
	if about == makesTopic || about == makesChannel {
		if !wire.ValidTopic(a.topic) {
			return nil, errInvalidTopic
		}
		if about == makesChannel && !wire.ValidChannel(a.channel) {
			return nil, errInvalidChannel
		}
	}
	if a.name == "publish" {
		if err := validPublish(a); err != nil {
			return nil, err
		}
	}
	v := s.firstView(ctx)
	if missing(v, a, about) == nil {
		return v, nil
	}
	s.refresh(ctx, a.topic)
	v = s.view()
	err := missing(v, a, about)
	if (err == errTopicNotFound || err == errChannelNotFound) && len(s.holders(ctx, a, v)) > 0 {
		return v, nil // a full poll takes longer than refresh waits
	}
	return v, err
}

func validPublish(a *action) error {
	switch {
	case a.count < 0 || a.count > maxPublished:
		return errInvalidCount
	case a.deferred < 0:
		return errInvalidDefer
	case len(a.body) == 0:
		return errEmptyMessage
	}
	return nil
}

// missing returns an API error if v lacks the object of a or one of its nodes.
func missing(v *clusterinfo.View, a *action, about object) error {
	switch about {
	case makesTopic:
		if a.node != "" && v.Node(a.node) == nil {
			return errNodeNotFound
		}
	case aTopic, aChannel, topicOnNsqd:
		t := v.Topic(a.topic)
		switch {
		case about == topicOnNsqd && !wire.ValidTopic(a.topic):
			return errInvalidTopic
		case t == nil:
			return errTopicNotFound
		case about == aChannel && t.Channel(a.channel) == nil:
			return errChannelNotFound
		case about == topicOnNsqd && v.Node(a.node) == nil:
			return errNodeNotFound
		}
	case anNsqd:
		if v.Node(a.node) == nil {
			return errNodeNotFound
		}
	case aMember, aMemberOrNone:
		c, _ := v.Cluster()
		if c == nil {
			return errNotClustered
		}
		known := slices.ContainsFunc(c.Members, func(m *clusterinfo.Member) bool { return m.ID == a.node })
		if !known && !(about == aMemberOrNone && a.node == "") {
			return errNodeNotFound
		}
	}
	for _, node := range a.nodes {
		if v.Node(node) == nil {
			return errNodeNotFound
		}
	}
	return nil
}

// sentence describes the action and its outcome for the audit log.
func (a *action) sentence(kind actionKind, user string, results []clusterinfo.Result) string {
	name := a.topic
	switch kind.about {
	case aChannel, makesChannel:
		name = a.channel + " of topic " + a.topic
	case topicOnNsqd:
		name = a.topic + " on " + a.node
	case anNsqd, aMember, aMemberOrNone:
		name = a.node
	case aProblem:
		name = phrase.Count(len(a.problems), "problem")
		if a.notice != nil && a.notice.Why != "" {
			name += " (" + a.notice.Why + ")"
		}
	}
	if a.messages != nil {
		name = phrase.Count(len(a.messages), "message") + " of channel " + name
	}
	if a.messages != nil && a.to != "" {
		name += " to topic " + a.to
	}
	if name == "" {
		name = "the most up-to-date member"
	}
	if user == "" {
		user = "an anonymous user"
	}
	text := user + " " + fmt.Sprintf(kind.done, name)
	failed, unknown := tally(results)
	switch {
	case len(results) == 0:
		text += ", which changed nothing: no nsqd has the topic or channel"
	case failed > 0 && failed == len(results):
		text += ", which failed"
	case failed > 0:
		text += fmt.Sprintf(", which failed on %d of %d daemons", failed, len(results))
	}
	switch {
	case unknown > 0 && unknown == len(results):
		text += "; the outcome is unknown and the action may still take effect"
	case unknown > 0:
		text += fmt.Sprintf("; the outcome is unknown on %d of %d daemons, where the action may still take effect", unknown, len(results))
	}
	return text
}

// targets returns the daemons that receive an action on a topic or channel: all nsqlookupds,
// and the nsqds that holders returns.
func (s *Server) targets(ctx context.Context, a *action, v *clusterinfo.View) clusterinfo.Targets {
	return clusterinfo.Targets{Lookupds: *s.lookupds.Load(), NSQDs: s.holders(ctx, a, v)}
}

// holders returns the sorted addresses of the nsqds that currently have the topic or channel of
// a, restricted to a.nodes if that is set. In a large cluster the View may be half a minute
// old, so holders queries the nsqds for this topic alone. For an nsqd that does not respond, it
// relies on the View and the nsqlookupds.
func (s *Server) holders(ctx context.Context, a *action, v *clusterinfo.View) []string {
	ctx, cancel := context.WithTimeout(ctx, holdersWait)
	defer cancel()
	has := make(map[string]bool, len(v.Nodes))
	for _, n := range v.Nodes {
		has[n.Address] = false
	}
	if t := v.Topic(a.topic); t != nil {
		for _, on := range t.Nodes {
			has[on.Node.Address] = true
		}
	}
	producers, _ := s.client.TopicProducers(ctx, *s.lookupds.Load(), a.topic) // use whichever nsqlookupds respond
	for _, p := range producers {
		if p.HTTPPort != 0 && v.Node(p.HTTPAddress()) == nil {
			has[p.HTTPAddress()] = true
		}
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	var found []string
	for address, known := range has {
		if a.nodes != nil && !slices.Contains(a.nodes, address) {
			continue
		}
		wg.Go(func() {
			if n := v.Node(address); n == nil || !n.Stale() {
				stats, err := s.client.Stats(ctx, address, clusterinfo.StatsFilter{Topic: a.topic, Channel: a.channel})
				if err == nil {
					known = hasIt(stats, a)
				}
			}
			if known {
				mu.Lock()
				defer mu.Unlock()
				found = append(found, address)
			}
		})
	}
	wg.Wait()
	slices.Sort(found)
	return found
}

// hasIt reports whether stats contains the topic of a and, if a names one, its channel.
func hasIt(stats *clusterinfo.NodeStats, a *action) bool {
	return slices.ContainsFunc(stats.Topics, func(t *clusterinfo.TopicStats) bool {
		return t.Name == a.topic && (a.channel == "" || slices.ContainsFunc(t.Channels, func(c *clusterinfo.ChannelStats) bool { return c.Name == a.channel }))
	})
}

func (s *Server) createTopic(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	return s.client.CreateTopic(ctx, s.creators(a, v), a.topic)
}

func (s *Server) createChannel(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	t := s.creators(a, v)
	if a.nodes == nil {
		for _, address := range s.holders(ctx, &action{topic: a.topic}, v) {
			if !slices.Contains(t.NSQDs, address) {
				t.NSQDs = append(t.NSQDs, address)
			}
		}
	}
	return s.client.CreateChannel(ctx, t, a.topic, a.channel)
}

// creators returns the daemons on which a topic or channel is created. As in upstream nsqadmin,
// these are the nsqlookupds, where nsqds discover it with the first message, plus any nsqds in
// a.nodes. Without nsqlookupds, all nsqds are the default.
func (s *Server) creators(a *action, v *clusterinfo.View) clusterinfo.Targets {
	t := clusterinfo.Targets{Lookupds: *s.lookupds.Load(), NSQDs: a.nodes}
	if len(t.Lookupds) == 0 && a.nodes == nil {
		for _, n := range v.Nodes {
			t.NSQDs = append(t.NSQDs, n.Address)
		}
	}
	return t
}

func (s *Server) deleteTopic(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	return s.client.DeleteTopic(ctx, s.targets(ctx, a, v), a.topic)
}

func (s *Server) deleteChannel(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	return s.client.DeleteChannel(ctx, s.targets(ctx, a, v), a.topic, a.channel)
}

func (s *Server) pause(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	to := s.targets(ctx, a, v)
	if a.nodes != nil {
		to.Lookupds = nil // pausing selected nsqds must not affect future ones
	}
	return s.client.Pause(ctx, to, a.topic, a.channel, strings.HasPrefix(a.name, "pause"))
}

func (s *Server) empty(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	if a.channel == "" {
		return s.client.Empty(ctx, s.targets(ctx, a, v), a.topic, "")
	}
	// Record the time before and after, because the nsqds may be polled in between.
	s.history.emptied(a.topic, a.channel, time.Now())
	results := s.client.Empty(ctx, s.targets(ctx, a, v), a.topic, a.channel)
	s.history.emptied(a.topic, a.channel, time.Now())
	return results
}

func (s *Server) tombstone(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	a.node = v.Node(a.node).Address
	return s.client.Tombstone(ctx, *s.lookupds.Load(), a.node, a.topic)
}

// publish sends the message, count times, to one nsqd.
func (s *Server) publish(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	start := time.Now()
	if a.node = publishTo(a, v); a.node == "" {
		return []clusterinfo.Result{{Address: "any", Kind: "nsqd", Err: errNoNode}}
	}
	result := clusterinfo.Result{Address: a.node, Kind: "nsqd"}
	for i := range max(a.count, 1) {
		if err := s.client.Publish(ctx, a.node, a.topic, a.body, a.deferred); err != nil {
			result.Err = fmt.Errorf("message %d of %d: %w", i+1, max(a.count, 1), err)
			break
		}
	}
	result.Took = time.Since(start)
	return []clusterinfo.Result{result}
}

// publishTo selects the nsqd to publish to: the requested one, or else a random one that is up
// and has the topic, or else any that is up. It returns "" if there is none.
func publishTo(a *action, v *clusterinfo.View) string {
	if n := v.Node(a.node); n != nil {
		return n.Address
	}
	if a.node != "" {
		return ""
	}
	var have, up []string
	for _, n := range v.Nodes {
		if n.State == clusterinfo.Up {
			up = append(up, n.Address)
		}
	}
	if t := v.Topic(a.topic); t != nil {
		for _, on := range t.Nodes {
			if on.Node.State == clusterinfo.Up && !on.Tombstoned {
				have = append(have, on.Node.Address)
			}
		}
	}
	if len(have) > 0 {
		up = have
	}
	if len(up) == 0 {
		return ""
	}
	return up[rand.IntN(len(up))]
}

func (s *Server) drain(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	a.node = v.Node(a.node).Address
	return timed(a.node, "nsqd", func() error { return s.client.Drain(ctx, a.node) })
}

func (s *Server) transfer(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	_, from := v.Cluster()
	return timed(from.Address, "nsqlookupd", func() error { return s.client.TransferLeadership(ctx, from.Address, a.node) })
}

func (s *Server) removeMember(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	_, from := v.Cluster()
	return timed(from.Address, "nsqlookupd", func() error { return s.client.RemoveMember(ctx, from.Address, a.node) })
}

// snapshot sends the request to the member itself. It prefers the member's configured address
// to its advertised one.
func (s *Server) snapshot(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	address := ""
	for _, l := range v.Lookupds {
		if l.Cluster != nil && l.Cluster.NodeID == a.node {
			address = l.Address
		}
	}
	if c, _ := v.Cluster(); address == "" {
		for _, m := range c.Members {
			if m.ID == a.node {
				address = m.HTTPAddress
			}
		}
	}
	return timed(address, "nsqlookupd", func() error {
		if address == "" {
			return fmt.Errorf("the HTTP address of member %s is not known", a.node)
		}
		return s.client.SnapshotMember(ctx, address)
	})
}

// timed runs act and returns its error and duration as the Result of one daemon.
func timed(address, kind string, act func() error) []clusterinfo.Result {
	start := time.Now()
	err := act()
	return []clusterinfo.Result{{Address: address, Kind: kind, Err: err, Took: time.Since(start)}}
}
