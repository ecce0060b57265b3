package backend

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/series"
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

// An Action is an administrative request. Action names match those in upstream nsqadmin's
// notifications.
type Action struct {
	Name           string // such as "pause_topic"; the actions table lists all names
	Topic, Channel string
	Node           string   // an nsqd's HTTP address, or a member's id
	Nodes          []string // restricts the action to these nsqds; nil: all that have the topic or channel
	Body           []byte   // publish
	Count          int      // publish; 0 means 1
	Deferred       time.Duration
	Messages       []string // queued messages, each as "nsqd id"
	OnlyIfEmpty    bool     // a tombstone fails instead of deleting messages
	To             string   // destination topic of move_messages
	Problems       []string // IDs of the problems to silence or unsilence
	Silence        *health.Silence
	Planned        string // the subject of a silence in advance, for the audit log
	Policy         *clusterinfo.PolicyChange
	DeadLetters    *DeadLetterAction
}

// An actionKind describes one type of action: its required role, its object and its
// implementation.
type actionKind struct {
	role        auth.Role
	object      object
	auditFormat string // audit log text in the past tense; %s is the object

	// act is nil for the actions that clusterinfo plans; see changeQueue.
	act func(x *executor, ctx context.Context, a *Action, v *clusterinfo.View) []clusterinfo.Result
}

// inUpstream reports whether upstream nsqadmin has the action, which is then open to every host.
func (k actionKind) inUpstream() bool { return k.act == nil || k.object == topicOnNsqd }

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
	aPolicy
)

var actions = map[string]actionKind{
	"create_topic":             {auth.Operator, makesTopic, "created topic %s", nil},
	"create_channel":           {auth.Operator, makesChannel, "created channel %s", nil},
	"delete_topic":             {auth.Admin, aTopic, "deleted topic %s", nil},
	"delete_channel":           {auth.Admin, aChannel, "deleted channel %s", nil},
	"pause_topic":              {auth.Operator, aTopic, "paused topic %s", nil},
	"unpause_topic":            {auth.Operator, aTopic, "unpaused topic %s", nil},
	"pause_channel":            {auth.Operator, aChannel, "paused channel %s", nil},
	"unpause_channel":          {auth.Operator, aChannel, "unpaused channel %s", nil},
	"empty_topic":              {auth.Admin, aTopic, "emptied topic %s", nil},
	"empty_channel":            {auth.Admin, aChannel, "emptied channel %s", nil},
	"tombstone_topic_producer": {auth.Admin, topicOnNsqd, "tombstoned topic %s", (*executor).tombstone},
	"publish":                  {auth.Operator, makesTopic, "published to topic %s", (*executor).publish},
	"delete_messages":          {auth.Admin, aChannel, "deleted %s", (*executor).changeMessages},
	"hurry_messages":           {auth.Operator, aChannel, "prioritized %s", (*executor).changeMessages},
	"move_messages":            {auth.Admin, aChannel, "moved %s", (*executor).changeMessages},
	"redrive_dead_letters":     {auth.Admin, aTopic, "redrove %s", (*executor).changeDeadLetters},
	"delete_dead_letters":      {auth.Admin, aTopic, "deleted %s", (*executor).changeDeadLetters},
	"acknowledge_problem":      {auth.Operator, aProblem, "silenced %s", (*executor).changeSilences},
	"withdraw_notice":          {auth.Operator, aProblem, "removed the silence on %s", (*executor).changeSilences},
	"set_policy":               {auth.Admin, aPolicy, "set policy %s", (*executor).changePolicy},
	"delete_policy":            {auth.Admin, aPolicy, "deleted policy %s", (*executor).changePolicy},
	"drain_nsqd":               {auth.Admin, anNsqd, "started draining nsqd %s", (*executor).drain},
	"transfer_leadership":      {auth.Admin, aMemberOrNone, "transferred leadership to %s", (*executor).transfer},
	"remove_member":            {auth.Admin, aMember, "removed member %s", (*executor).removeMember},
	"snapshot":                 {auth.Admin, aMember, "created a snapshot on member %s", (*executor).snapshot},
}

var errNoNode = errors.New("no nsqd is available")

// An executor performs administrative actions. It is safe for concurrent use.
type executor struct {
	client         *clusterinfo.Client
	requestTimeout time.Duration // for one request to a daemon
	monitor        *monitor
	history        *series.History // is told when a channel is emptied
	silences       *silences
	activity       *audit.Log
	notifier       *notifier
	count          func(action, outcome string)
	log            hclog.Logger
}

// Execute validates a, checks the user's role, performs the action, records it in the audit log and
// sends notifications. It then waits up to refreshWait for the View to show the effect, and
// returns the result of each daemon.
//
// The error is an *httpapi.Error: 400 INVALID_..., 403 FORBIDDEN, 404 TOPIC_NOT_FOUND,
// CHANNEL_NOT_FOUND or NODE_NOT_FOUND, or 409 TOPIC_NOT_EMPTY.
func (x *executor) Execute(r *http.Request, a Action) (Outcome, error) {
	kind, ok := actions[a.Name]
	if !ok {
		return Outcome{}, ErrInvalidAction
	}
	user, role := auth.UserOf(r)
	openToEveryHost := role >= kind.role && kind.inUpstream()
	if err := Authorize(r, kind.role); err != nil && !openToEveryHost {
		return Outcome{}, err
	}

	// An action runs to completion even if its client disconnects. Each request to a daemon has
	// a timeout, and an action makes at most four in sequence once its targets are known.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), 10*holdersWait+5*x.requestTimeout)
	defer cancel()
	v, err := x.resolve(ctx, &a, kind.object)
	if err != nil {
		return Outcome{}, err
	}

	outcome, err := x.perform(ctx, r, &a, v)
	if err != nil {
		return Outcome{}, err
	}

	results := outcome.Results
	if auth.HostDenial(r) == nil { // otherwise the daemons have refused the client, and not nsqadmin
		for i := range results {
			results[i].Err = withRemedy(results[i].Err)
		}
	}
	now := time.Now()
	rows := EventResults(results)
	x.count(a.Name, overallOutcome(results))
	done := &audit.Event{Event: cluster.Event{
		At: now, Kind: "action", Action: a.Name, Topic: a.Topic, Channel: a.Channel, Node: a.Node,
		User: user, Remote: r.RemoteAddr, Text: a.AuditText(user, results), Results: rows,
	}}
	done.LogAction(x.log)
	if kind.object != aPolicy || results[0].Err != nil { // nsqlookupd records a policy change atomically with it
		x.activity.Add(done)
	}

	if a.Name == "create_channel" { // upstream sends a notification for the topic too
		x.notifier.notify(r, user, &Action{Name: "create_topic", Topic: a.Topic}, rows, now)
	}
	x.notifier.notify(r, user, &a, rows, now)

	x.monitor.Refresh(ctx, a.Topic)
	return outcome, nil
}

// perform sends a to the daemons on behalf of the client of r.
func (x *executor) perform(ctx context.Context, r *http.Request, a *Action, v *clusterinfo.View) (outcome Outcome, err error) {
	if denial := auth.HostDenial(r); denial != nil {
		// The daemons admit nsqadmin's address, and would make a pause cluster-wide or discard copies.
		ctx = clusterinfo.OnBehalfOf(ctx, access.IPOf(r.RemoteAddr), denial)
	}
	switch act := actions[a.Name].act; {
	case act == nil:
		outcome = x.changeQueue(ctx, a)
	case a.OnlyIfEmpty:
		a.Node = v.Node(a.Node).Address
		if outcome.Results, err = x.client.TombstoneIfEmpty(ctx, x.monitor.Lookupds(), a.Node, a.Topic); err != nil {
			return outcome, httpapi.NewError(http.StatusConflict, "TOPIC_NOT_EMPTY: "+err.Error()+"; consume or empty it first")
		}
	default:
		outcome.Results = act(x, ctx, a, v)
	}
	return outcome, nil
}

// resolve validates a, checks that its object exists, and returns the newest View. If the View
// lacks the object, resolve polls the daemons, because it may have been created since.
func (x *executor) resolve(ctx context.Context, a *Action, about object) (*clusterinfo.View, error) {
	if about == makesTopic || about == makesChannel {
		if !wire.ValidTopic(a.Topic) {
			return nil, errInvalidTopic
		}
		if about == makesChannel && !wire.ValidChannel(a.Channel) {
			return nil, errInvalidChannel
		}
	}
	if a.Name == "publish" {
		if err := validPublish(a); err != nil {
			return nil, err
		}
	}

	v := x.monitor.FirstView(ctx)
	if checkExists(v, a, about) == nil {
		return v, nil
	}

	x.monitor.Refresh(ctx, a.Topic)
	v = x.monitor.View()
	err := checkExists(v, a, about)
	if (errors.Is(err, errTopicNotFound) || errors.Is(err, errChannelNotFound)) && x.onDaemons(ctx, a) {
		return v, nil // a full poll takes longer than Refresh waits, and no View has the queues of copies
	}
	return v, err
}

func validPublish(a *Action) error {
	switch {
	case a.Count < 0 || a.Count > maxPublished:
		return ErrInvalidCount
	case a.Deferred < 0:
		return errInvalidDefer
	case len(a.Body) == 0:
		return errEmptyMessage
	}
	return nil
}

// checkExists returns an API error if v lacks the object of a or one of its nodes.
func checkExists(v *clusterinfo.View, a *Action, about object) error {
	switch about {
	case makesTopic:
		if a.Node != "" && v.Node(a.Node) == nil {
			return ErrNodeNotFound
		}
	case aTopic, aChannel, topicOnNsqd:
		t := v.Topic(a.Topic)
		switch {
		case about == topicOnNsqd && !wire.ValidTopic(a.Topic):
			return errInvalidTopic
		case t == nil:
			return errTopicNotFound
		case about == aChannel && t.Channel(a.Channel) == nil:
			return errChannelNotFound
		case about == topicOnNsqd && v.Node(a.Node) == nil:
			return ErrNodeNotFound
		}
	case anNsqd:
		if v.Node(a.Node) == nil {
			return ErrNodeNotFound
		}
	case aMember, aMemberOrNone:
		c, _ := v.Cluster()
		if c == nil {
			return errNotClustered
		}
		known := slices.ContainsFunc(c.Members, func(m *clusterinfo.Member) bool { return m.ID == a.Node })
		if !known && !(about == aMemberOrNone && a.Node == "") {
			return ErrNodeNotFound
		}
	}

	for _, node := range a.Nodes {
		if v.Node(node) == nil {
			return ErrNodeNotFound
		}
	}
	return nil
}

// AuditText describes the action and its outcome for the audit log.
func (a *Action) AuditText(user string, results []clusterinfo.Result) string {
	kind := actions[a.Name]
	name := a.Topic
	switch kind.object {
	case aChannel, makesChannel:
		name = a.Channel + " of topic " + a.Topic
	case topicOnNsqd:
		name = a.Topic + " on " + a.Node
	case anNsqd, aMember, aMemberOrNone:
		name = a.Node
	case aPolicy:
		name = a.Policy.String()
		if a.Policy.New != nil {
			name += " to " + clusterinfo.PolicySettings(a.Policy.New)
		}
		if a.Policy.Old != nil {
			name += " (was " + clusterinfo.PolicySettings(a.Policy.Old) + ")"
		}
	case aProblem:
		name = format.Count(len(a.Problems), "problem")
		if a.Planned != "" {
			name = "future problems of " + a.Planned
		}
		if a.Silence != nil && a.Silence.Why != "" {
			name += " (" + a.Silence.Why + ")"
		}
	}

	if d := a.DeadLetters; d != nil {
		name = format.Count(d.Done.Total(), "dead letter") + " of topic " + name
		if d.Done != nil {
			name += ", from " + d.Done.Sources()
		}
	}
	if a.Messages != nil {
		name = format.Count(len(a.Messages), "message") + " of channel " + name
	}
	if a.Messages != nil && a.To != "" {
		name += " to topic " + a.To
	}

	if name == "" {
		name = "the most up-to-date member"
	}
	if user == "" {
		user = "an anonymous user"
	}

	text := user + " " + fmt.Sprintf(kind.auditFormat, name)
	failed, unknown := CountFailures(results)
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

func (x *executor) tombstone(ctx context.Context, a *Action, v *clusterinfo.View) []clusterinfo.Result {
	a.Node = v.Node(a.Node).Address
	return x.client.Tombstone(ctx, x.monitor.Lookupds(), a.Node, a.Topic)
}

// publish sends the message, count times, to one nsqd.
func (x *executor) publish(ctx context.Context, a *Action, v *clusterinfo.View) []clusterinfo.Result {
	start := time.Now()
	a.Node = publishTo(a, v)
	if a.Node == "" {
		return []clusterinfo.Result{{Address: "any", Kind: "nsqd", Err: errNoNode}}
	}
	result := clusterinfo.Result{Address: a.Node, Kind: "nsqd"}
	for i := range max(a.Count, 1) {
		if err := x.client.Publish(ctx, a.Node, a.Topic, a.Body, a.Deferred); err != nil {
			result.Err = fmt.Errorf("message %d of %d: %w", i+1, max(a.Count, 1), err)
			break
		}
	}
	result.Took = time.Since(start)
	return []clusterinfo.Result{result}
}

// publishTo selects the nsqd to publish to: the requested one, or else a random one that is up
// and has the topic, or else any that is up. It returns "" if there is none.
func publishTo(a *Action, v *clusterinfo.View) string {
	if n := v.Node(a.Node); n != nil {
		return n.Address
	}
	if a.Node != "" {
		return ""
	}

	var have, up []string
	for _, n := range v.Nodes {
		if n.State == clusterinfo.Up {
			up = append(up, n.Address)
		}
	}
	if t := v.Topic(a.Topic); t != nil {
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

func (x *executor) drain(ctx context.Context, a *Action, v *clusterinfo.View) []clusterinfo.Result {
	a.Node = v.Node(a.Node).Address
	return timed(a.Node, "nsqd", func() error { return x.client.Drain(ctx, a.Node) })
}

func (x *executor) transfer(ctx context.Context, a *Action, v *clusterinfo.View) []clusterinfo.Result {
	_, from := v.Cluster()
	return timed(from.Address, "nsqlookupd", func() error { return x.client.TransferLeadership(ctx, from.Address, a.Node) })
}

func (x *executor) removeMember(ctx context.Context, a *Action, v *clusterinfo.View) []clusterinfo.Result {
	_, from := v.Cluster()
	return timed(from.Address, "nsqlookupd", func() error { return x.client.RemoveMember(ctx, from.Address, a.Node) })
}

// snapshot sends the request to the member itself. It prefers the member's configured address
// to its advertised one.
func (x *executor) snapshot(ctx context.Context, a *Action, v *clusterinfo.View) []clusterinfo.Result {
	address := ""
	for _, l := range v.Lookupds {
		if l.Cluster != nil && l.Cluster.NodeID == a.Node {
			address = l.Address
		}
	}
	if c, _ := v.Cluster(); address == "" {
		for _, m := range c.Members {
			if m.ID == a.Node {
				address = m.HTTPAddress
			}
		}
	}
	return timed(address, "nsqlookupd", func() error {
		if address == "" {
			return fmt.Errorf("the HTTP address of member %s is not known", a.Node)
		}
		return x.client.SnapshotMember(ctx, address)
	})
}

// timed runs act and returns its error and duration as the Result of one daemon.
func timed(address, kind string, act func() error) []clusterinfo.Result {
	start := time.Now()
	err := act()
	return []clusterinfo.Result{{Address: address, Kind: kind, Err: err, Took: time.Since(start)}}
}

// changeSilences silences the action's problems with a.Silence, or removes their silences if
// a.Silence is nil.
func (x *executor) changeSilences(ctx context.Context, a *Action, _ *clusterinfo.View) []clusterinfo.Result {
	start := time.Now()
	lookupds := x.monitor.Lookupds()
	var errs []error
	for _, id := range a.Problems {
		if a.Silence == nil {
			errs = append(errs, x.client.WithdrawNotice(ctx, lookupds, id))
			continue
		}
		text, err := json.Marshal(a.Silence)
		if err == nil {
			err = x.client.Acknowledge(ctx, lookupds, id, text)
		}
		errs = append(errs, err)
	}
	x.silences.fetch(ctx)
	return []clusterinfo.Result{{Address: "all", Kind: "nsqlookupd", Err: errors.Join(errs...), Took: time.Since(start)}}
}

// errTopicNotOnNSQD is the result for an address that does not belong to an nsqd with the topic.
// The address comes from a form, so nsqadmin must not send requests to it.
var errTopicNotOnNSQD = errors.New("no nsqd at this address has the topic")

// changeMessages deletes, prioritizes or moves the action's messages, each on its own nsqd.
func (x *executor) changeMessages(ctx context.Context, a *Action, v *clusterinfo.View) []clusterinfo.Result {
	verb, _, _ := strings.Cut(a.Name, "_")
	of := make(map[string][]string)
	for _, m := range a.Messages {
		nsqd, id, _ := strings.Cut(m, " ")
		of[nsqd] = append(of[nsqd], id)
	}
	results := make([]clusterinfo.Result, 0, len(of))
	for nsqd, ids := range of {
		if !slices.ContainsFunc(v.Topic(a.Topic).Nodes, func(on *clusterinfo.TopicOnNode) bool { return on.Node.Address == nsqd }) {
			results = append(results, clusterinfo.Result{Address: nsqd, Kind: "nsqd", Err: errTopicNotOnNSQD})
			continue
		}
		start := time.Now()
		_, err := x.client.ChangeMessages(ctx, nsqd, a.Topic, a.Channel, verb, ids, a.To)
		results = append(results, clusterinfo.Result{Address: nsqd, Kind: "nsqd", Err: err, Took: time.Since(start)})
	}
	slices.SortFunc(results, func(a, b clusterinfo.Result) int { return strings.Compare(a.Address, b.Address) })
	return results
}
