package health

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/progress"
)

// A Severity is the impact of a problem.
type Severity string

const (
	Fine     Severity = "ok"
	Note     Severity = "note"     // informational; no action is required
	Degraded Severity = "degraded" // the system works partially or with reduced redundancy
	Down     Severity = "down"     // a function is unavailable, or messages are unreachable
)

// Rank orders severities: a worse severity has a higher rank. An unknown severity has rank -1.
func (s Severity) Rank() int { return slices.Index([]Severity{Fine, Note, Degraded, Down}, s) }

// A Problem is one finding of the health checks.
type Problem struct {
	Kind     Kind
	Severity Severity

	// The subject of the problem. If all are empty, the subject is the nsqlookupd cluster.
	Topic, Channel string
	NSQD           string // HTTP address
	Lookupd        string // member ID or HTTP address
	Client         string // name of a certificate or user

	What    string        // summary: one sentence that does not change while the problem lasts
	Why     string        // current evidence and consequences; may be empty
	Do      string        // suggested fix
	Command string        // complete shell command that fixes the problem or shows its details
	Since   time.Time     // when the problem began, or was first seen
	Older   bool          // the problem existed in the first View, so it may have begun before Since
	Size    int64         // number of affected messages; among equally ranked problems, larger ones sort first
	Bytes   int64         // size of the affected backlog, which ranks before Size; 0 if unknown
	Age     time.Duration // of the oldest affected message; 0 if unknown

	// Unconfirmed marks a possible loss that the registry reports. Size is then not a number of lost messages.
	Unconfirmed bool

	member string // ID of the only member that a problem of the cluster concerns; see plannedKeys
	reason string // of refused publishes

	groupDo string // replaces Do in a Group, if Do names the subject

	diskFull bool // little-disk: no space is left
}

// ID returns a key that is stable while the problem lasts. Silences are stored under this key.
func (p *Problem) ID() string {
	id := strings.Join([]string{string(p.Kind), p.Topic, p.Channel, p.NSQD, p.Lookupd}, "|")
	if p.Client != "" { // the stored keys of other subjects have five parts
		id += "|" + p.Client
	}
	return id
}

// OfClients reports whether the subject is one client or the unidentified clients.
func (p *Problem) OfClients() bool {
	return p.Client != "" || p.Kind == KindUnknownClients
}

// OfAllNSQDs reports whether the subject is the nsqds as a whole.
func (p *Problem) OfAllNSQDs() bool {
	return slices.Contains([]Kind{KindNoNSQD, KindNoNSQDYet, KindAllDraining, KindVersions}, p.Kind)
}

// Subject returns the problem's subject as text, such as "topic orders" or "cluster".
func (p *Problem) Subject() string {
	switch {
	case p.Channel != "":
		return "channel " + p.Topic + "/" + p.Channel
	case p.Topic != "":
		return "topic " + p.Topic
	case p.NSQD != "":
		return "nsqd " + p.NSQD
	case p.Lookupd != "":
		return "nsqlookupd " + p.Lookupd
	case p.Client != "":
		return "client " + p.Client
	case p.Kind == KindUnknownClients:
		return "clients"
	case p.OfAllNSQDs():
		return "nsqds"
	case p.Kind == KindReloadFailed, p.Kind == KindRestartRequired:
		return "nsqadmin"
	}
	return "cluster"
}

// A State is the health of a daemon, topic or channel: a short label (Word) and its explanation (Why).
// An idle subject has Severity Fine and Idle set.
type State struct {
	Severity Severity
	Idle     bool
	Word     Word
	Why      string
}

// A Verdict is the result of the health checks for one View.
type Verdict struct {
	At       time.Time
	Problems []Problem // most severe first
	Checks   []Check
	Topics   []Topic // parallel to View.Topics
	// NSQDs are the entries of View.Nodes that are running or expected to run. It omits nsqds that
	// left as planned, returned at another address, or are silenced as permanently lost.
	NSQDs []*clusterinfo.Node
}

// Severity returns the severity of the worst problem, or Fine if there is none.
func (v *Verdict) Severity() Severity {
	if len(v.Problems) == 0 {
		return Fine
	}
	return v.Problems[0].Severity
}

// A Checker produces Verdicts. The zero value is ready to use. It is safe for concurrent use.
type Checker struct {
	mu        sync.Mutex
	view      *clusterinfo.View // the View that verdict was computed from
	verdict   *Verdict
	firstAt   time.Time               // time of the first View
	began     map[string]problemStart // start of each problem, by problem ID
	histories map[queueKey]*queueHistory
	drains    map[string]drain
	// By nsqd address: the last reported message counts, and losses detected after a restart.
	counters   map[string]nsqdCounters
	lost       map[string]loss
	pauses     map[queueKey]time.Time             // see PausedBy
	adminFiles map[string][]cluster.UnappliedFile // see AdminFiles
	silences   map[string]Silence                 // see SetSilences
	unlisted   map[topicOnNSQD]time.Time          // when each was first seen; see Unsettled
}

// SetSilences sets the current silences, by problem ID. Check still reports silenced problems. However, a
// silenced "nsqd-gone" problem of an nsqd without recorded stats no longer marks topics as "partly
// known". Each call replaces the previous map.
func (c *Checker) SetSilences(silences map[string]Silence) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.silences = silences
}

// Check returns the verdict for v. If v is the previous View or an older one, it returns the cached
// verdict.
func (c *Checker) Check(v *clusterinfo.View) *Verdict {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.verdict != nil && (c.view == v || v.At.Before(c.view.At)) {
		return c.verdict
	}

	e := &evaluation{checker: c, view: v, verdict: &Verdict{At: v.At}}
	if c.firstAt.IsZero() {
		c.firstAt = v.At
	}
	e.cluster, _ = v.Cluster()

	e.lookupds()
	e.members()
	e.runningDrill()
	e.nsqds()
	e.reloads()
	e.clients()
	e.topics()
	e.unlistedTopics()

	e.setStartTimes()
	e.sortProblems()
	e.verdict.Checks = e.checks() // a consequence still affects its own check
	e.mergeProblems()
	e.sortProblems()

	c.view = v
	c.verdict = e.verdict
	return e.verdict
}

func (e *evaluation) sortProblems() {
	slices.SortStableFunc(e.verdict.Problems, func(a, b Problem) int {
		return cmp.Or(
			cmp.Compare(b.Severity.Rank(), a.Severity.Rank()),
			cmp.Compare(a.rank(), b.rank()),
			cmp.Compare(b.Bytes, a.Bytes),
			cmp.Compare(b.Size, a.Size),
		)
	})
}

// rank orders problems of equal severity, the lowest first. An outage of publishing leads. Daemons precede
// the other problems of topics, which they often explain. Among those, refused and removed messages precede
// messages that only wait, and a backlog whose consumers fail precedes one that nobody consumes.
func (p *Problem) rank() int {
	switch {
	case p.Kind == KindNoNSQD, p.Kind == KindAllDraining:
		return -2
	case p.Kind == KindQueueFull && p.Severity == Down:
		return -1
	case p.Kind == KindElections, p.Kind == KindClientCertificate, p.Kind == KindUnknownClients:
		return 5 // they do not affect the delivery of messages
	case p.Topic == "" && p.NSQD == "" && p.Client == "":
		return 0
	case p.Topic == "", p.Kind == KindTopicUnlisted: // it explains why the topic's channels have no consumer
		return 1
	case p.Kind == KindQueueFull, p.Kind == KindExceedsLimit:
		return 2
	case p.Kind == KindHighLoss:
		return 3
	case p.Kind != KindNoConsumer && slices.Contains(progress.Troubles, progress.Trouble(p.Kind)):
		return 4
	}
	return 5
}

// An evaluation holds the state of one evaluation of a View.
type evaluation struct {
	checker          *Checker
	view             *clusterinfo.View
	cluster          *clusterinfo.Cluster // nil if the nsqlookupds are not replicated, or none reports a cluster
	verdict          *Verdict
	unknownNSQDs     []string                   // cached result of evaluation.unknown
	histories        map[queueKey]*queueHistory // of the queues in view
	deadLetterTopics map[string]bool            // see View.DeadLetterTopics
}

func (e *evaluation) add(p Problem) {
	if p.Command == "" {
		p.Command = e.defaultCommand(&p)
	}
	e.verdict.Problems = append(e.verdict.Problems, p)
}

// A problemStart holds the Since and Older values of a problem.
type problemStart struct {
	at    time.Time
	older bool
}

// setStartTimes sets Since and Older of each problem. It keeps the values of the previous evaluation, so that
// they are stable while the problem lasts.
func (e *evaluation) setStartTimes() {
	began := make(map[string]problemStart, len(e.verdict.Problems))
	for i := range e.verdict.Problems {
		p := &e.verdict.Problems[i]
		first, ok := e.checker.began[p.ID()]
		switch {
		case ok && (p.Since.IsZero() || p.Since.Sub(first.at).Abs() < startTolerance):
			p.Since, p.Older = first.at, first.older
		case p.Since.IsZero():
			p.Since, p.Older = e.view.At, e.checker.view == nil
		}
		began[p.ID()] = problemStart{p.Since, p.Older}
	}
	e.checker.began = began
}
