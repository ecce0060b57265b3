package backend

import (
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/series"
)

// A Level is a severity. It is also the name of a colour and an icon.
type Level string

// The levels, from least to most severe.
const (
	Good    Level = "ok"
	Neutral Level = "off" // idle, but not a problem
	Notice  Level = "info"
	Caution Level = "warn"
	Bad     Level = "bad"
)

// Rank orders the levels. A more severe level has a higher rank.
func (l Level) Rank() int { return slices.Index([]Level{Good, Neutral, Notice, Caution, Bad}, l) }

func levelOf(s health.Severity) Level {
	return map[health.Severity]Level{health.Fine: Good, health.Note: Notice, health.Degraded: Caution, health.Down: Bad}[s]
}

// A Status is the one-word state of an object, with its level and explanation.
type Status struct {
	Level Level
	Word  string
	Why   string
}

// StatusOf converts the health state of an object to a Status.
func StatusOf(s health.State) Status {
	if s.Idle {
		return Status{Level: Neutral, Word: s.Word, Why: s.Why}
	}
	return Status{Level: levelOf(s.Severity), Word: s.Word, Why: s.Why}
}

// A Problem is one finding of the health check, or a group of findings of one kind.
type Problem struct {
	health.Group
	Level Level
	Path  []string // path elements of the page with the details
	Query string   // query string for that page, such as "?f=attention"
}

// A SilencedProblem is a problem with the silence that covers it.
type SilencedProblem struct {
	Problem
	Notice health.Notice
}

// A Verdict is the health check's result for a View, with the rates and silences at that time.
// Requests share it, so callers must not modify it.
type Verdict struct {
	At        time.Time
	Level     Level
	Text      string // the health summary; it does not change while the state is the same
	Do        string // the remedy, or a summary of the cluster if it is healthy
	Path      []string
	Query     string
	LinkText  string
	Checks    []health.Check
	Problems  []Problem           // not silenced; worst first, and grouped by kind
	Known     []SilencedProblem   // silenced
	NSQDs     []*clusterinfo.Node // as in health.Verdict
	Ungrouped []Problem           // all problems, ungrouped
	Topics    []TopicHealth       // parallel to View.Topics
}

// A TopicHealth is a topic with its health status and rates.
type TopicHealth struct {
	*clusterinfo.Topic
	Status
	PublishRate, FinishRate, GrowthRate float64 // per second; NaN: unknown
	NoConsumer                          bool    // some channel has messages and no consumer
	HasBacklog                          bool    // some queue has more than a transient backlog
	SomePaused                          bool    // the topic or one of its channels is paused
	HasProblem                          bool    // a problem concerns the topic
	pausedAt                            time.Time
	ChannelHealth                       []health.Channel // parallel to Channels
}

// Total returns the number of queued messages in the topic and its channels.
func (t *TopicHealth) Total() int64 { return series.Backlog(t.Topic) }

// GrowthSpan is the period over which growth is measured.
const GrowthSpan = 5 * time.Minute

// A HealthSource provides the recorded data that the health check needs in addition to a View.
type HealthSource interface {
	Latest(k series.Key, m series.Metric) (value float64, ok bool)
	Growth(k series.Key, span time.Duration) (perSecond float64, ok bool)
	LeaderPeriods(span time.Duration) []series.LeaderPeriod
	ActiveSilences() map[string]health.Notice
	Events(limit int, keep func(*audit.Event) bool) []*audit.Event
}

// VerdictCache runs the health check once for each View and caches the result. The zero value is
// ready to use. It is safe for concurrent use.
type VerdictCache struct {
	checker health.Judge

	mu     sync.Mutex
	of     *health.Verdict // of and with are the inputs from which latest was built
	with   map[string]health.Notice
	latest *Verdict
}

// Evaluate returns the verdict for v. Views must be passed in chronological order.
func (c *VerdictCache) Evaluate(src HealthSource, v *clusterinfo.View) *Verdict {
	c.checker.HandedOn(leadershipTransfers(src))
	c.checker.PausedBy(pauses(src))
	c.checker.Noticed(src.ActiveSilences())
	found := c.checker.Look(v)
	c.mu.Lock()
	defer c.mu.Unlock()
	if silences := src.ActiveSilences(); c.latest == nil || c.of != found || !maps.Equal(c.with, silences) {
		c.of, c.with, c.latest = found, silences, NewVerdict(src, v, found, silences)
	}
	return c.latest
}

// leadershipTransfers returns the times of recent manual leadership transfers.
func leadershipTransfers(src HealthSource) (at []time.Time) {
	for _, e := range src.Events(100, func(e *audit.Event) bool { return e.Action == "transfer_leadership" }) {
		at = append(at, e.At)
	}
	return at
}

// pauses returns the pause and unpause actions in the audit log.
func pauses(src HealthSource) (done []cluster.Event) {
	for _, e := range src.Events(audit.MaxEvents, func(e *audit.Event) bool { return strings.Contains(e.Action, "pause_") }) {
		done = append(done, e.Event)
	}
	return done
}

// NewVerdict combines found, the health check's result for v, with the rates in src and the silences.
func NewVerdict(src HealthSource, v *clusterinfo.View, found *health.Verdict, silences map[string]health.Notice) *Verdict {
	w := &Verdict{At: found.At, Checks: found.Checks, NSQDs: found.NSQDs, Topics: make([]TopicHealth, len(found.Topics))}
	for i, t := range found.Topics {
		k := series.Key{Topic: v.Topics[i].Name}
		w.Topics[i] = TopicHealth{Topic: v.Topics[i], Status: StatusOf(t.State), PublishRate: RateOf(src, k, series.Published), FinishRate: RateOf(src, k, series.Finished),
			GrowthRate: GrowthOf(src, k), NoConsumer: t.NoConsumer, HasBacklog: t.Backlog, SomePaused: t.SomePaused, pausedAt: t.PausedAt, ChannelHealth: t.Channels}
	}
	open, aside := found.Aside(silences)
	for _, g := range health.Grouped(open) {
		w.Problems = append(w.Problems, newProblem(src, v, g))
	}
	for _, k := range aside {
		w.Known = append(w.Known, SilencedProblem{newProblem(src, v, health.Group{Problem: k.Problem}), k.Notice})
	}
	for _, p := range found.Problems {
		w.Ungrouped = append(w.Ungrouped, newProblem(src, v, health.Group{Problem: p}))
		if i, ok := w.index(p.Topic); ok {
			w.Topics[i].HasProblem = true
		}
	}
	w.setBanner(v, found, aside)
	return w
}

// About returns the query string of the page that silences the problem.
func (p Problem) About() string {
	if len(p.Members) > 0 {
		return "?" + url.Values{"kind": {p.Kind}}.Encode()
	}
	return "?" + url.Values{"id": {p.ID()}}.Encode()
}

func newProblem(src HealthSource, v *clusterinfo.View, g health.Group) Problem {
	p := Problem{Group: g, Level: levelOf(g.Severity)}
	one := g.Problem
	if len(g.Members) > 0 {
		one = g.Members[0]
	}
	switch {
	case one.Topic != "":
		p.Path = []string{"topics", one.Topic}
		if one.Channel != "" {
			p.Path = append(p.Path, one.Channel)
		}
	case one.NSQD != "":
		p.Path = []string{"nodes", one.NSQD}
	case one.Subject() == "nsqds":
		p.Path = []string{"nodes"}
	case health.Replicated(v):
		p.Path = []string{"cluster"}
	default:
		p.Path = []string{"lookup"}
	}
	if len(g.Members) > 0 {
		p.Path, p.Query = p.Path[:1], map[string]string{"topics": "?f=attention", "nodes": "?sort=state"}[p.Path[0]]
	}
	if one.Kind == "no-leader" { // the leader log has a more exact start time
		if periods := src.LeaderPeriods(time.Hour); len(periods) > 0 && periods[len(periods)-1].Node == "" {
			p.Since, p.Older = periods[len(periods)-1].From, false
		}
	}
	return p
}

// RateOf returns the newest value of a metric, or NaN if it is not known.
func RateOf(src HealthSource, k series.Key, m series.Metric) float64 {
	if v, ok := src.Latest(k, m); ok {
		return v
	}
	return math.NaN()
}

// GrowthOf returns the growth of the depth over GrowthSpan in messages/s, or NaN if it is not known.
func GrowthOf(src HealthSource, k series.Key) float64 {
	if v, ok := src.Growth(k, GrowthSpan); ok {
		return v
	}
	return math.NaN()
}

// findings returns all problems, including silenced ones, as the health check reported them.
func (w *Verdict) findings() []health.Problem {
	found := make([]health.Problem, len(w.Ungrouped))
	for i, p := range w.Ungrouped {
		found[i] = p.Problem
	}
	return found
}

// index returns the position of topic in w.Topics.
func (w *Verdict) index(topic string) (i int, ok bool) {
	return slices.BinarySearchFunc(w.Topics, topic, func(t TopicHealth, name string) int { return strings.Compare(t.Name, name) })
}

// PausedAt returns when a topic, or one of its channels, was paused according to health.Topic.
func (w *Verdict) PausedAt(topic, channel string) time.Time {
	i, ok := w.index(topic)
	switch {
	case !ok:
		return time.Time{}
	case channel == "":
		return w.Topics[i].pausedAt
	}
	for at, c := range w.Topics[i].Topic.Channels {
		if c.Name == channel {
			return w.Topics[i].ChannelHealth[at].PausedAt
		}
	}
	return time.Time{}
}

// ChannelStatus returns the status of a channel.
func (w *Verdict) ChannelStatus(topic, channel string) Status {
	i, ok := w.index(topic)
	if !ok {
		return Status{Level: Neutral, Word: "unknown", Why: "not polled yet"}
	}
	t := &w.Topics[i]
	at := slices.IndexFunc(t.Channels, func(c *clusterinfo.Channel) bool { return c.Name == channel })
	if at < 0 {
		return Status{Level: Neutral, Word: "unknown", Why: "not polled yet"}
	}
	return StatusOf(t.ChannelHealth[at].State)
}

// setBanner sets the health banner of every page from the worst problem.
func (w *Verdict) setBanner(v *clusterinfo.View, found *health.Verdict, known []health.Known) {
	switch {
	case v.At.IsZero():
		w.Level, w.Text, w.Do = Neutral, "Starting.", "Waiting for the first response from a daemon."
		return
	case len(w.Problems) == 0 || w.Problems[0].Level == Notice:
		calm, well := found.Headline(known)
		w.Level, w.Text, w.Do = Good, calm+".", w.healthySummary(v)
		if !well {
			w.Level, w.LinkText = Notice, "Details"
		}
		if n := len(w.Problems); n > 0 {
			w.LinkText = format.Count(n, "hint")
		}
		return
	}
	first := w.Problems[0]
	w.Level, w.Text, w.Do, w.Path, w.Query, w.LinkText = first.Level, first.What, first.Do, first.Path, first.Query, "Details"
	if more := len(w.Problems) - 1; more > 0 {
		w.LinkText = fmt.Sprintf("View all %d problems", more+1)
		w.Path = nil
	}
}

// Mark returns a symbol for the browser tab's title, where space is short. It is "" if the
// cluster is healthy.
func (w *Verdict) Mark() string { return map[Level]string{Bad: "✖", Caution: "⚠"}[w.Level] }

// Spoken returns the text that screen readers announce when the verdict changes.
func (w *Verdict) Spoken() string {
	switch w.Level {
	case Bad:
		return "Critical: " + w.Text
	case Caution:
		return "Needs attention: " + w.Text
	}
	return w.Text
}

// healthySummary returns a one-sentence summary of the daemons.
func (w *Verdict) healthySummary(v *clusterinfo.View) string {
	stale := len(filter(w.NSQDs, (*clusterinfo.Node).Stale))
	text := format.Count(len(w.NSQDs), "nsqd") + " up"
	if stale > 0 {
		text = fmt.Sprintf("%d of %s up", len(w.NSQDs)-stale, format.Count(len(w.NSQDs), "nsqd"))
	}
	if c, _ := v.Cluster(); c != nil && c.Role != "alone" {
		return fmt.Sprintf("%s; %s leads %s, %s.", text, c.Leader, format.Count(c.Voters, "voter"), health.Tolerance(c.FailureTolerance))
	}
	if len(v.Lookupds) > 0 {
		return fmt.Sprintf("%s, %s up.", text, format.Count(len(v.Lookupds), "nsqlookupd"))
	}
	return text + "."
}

// OfTopic returns the problems of topic, restricted to channel unless that is "".
func (w *Verdict) OfTopic(topic, channel string) []Problem {
	return filter(w.Ungrouped, func(p Problem) bool {
		return p.Topic == topic && topic != "" && (channel == "" || p.Channel == channel)
	})
}

// OfNSQD returns the problems of the nsqd at address.
func (w *Verdict) OfNSQD(address string) []Problem {
	return filter(w.Ungrouped, func(p Problem) bool { return p.NSQD == address })
}

// OfNSQDs returns the problems that concern the nsqds as a whole.
func (w *Verdict) OfNSQDs() []Problem {
	return filter(w.Ungrouped, func(p Problem) bool { return p.Subject() == "nsqds" })
}

// OfCluster returns the problems that concern the nsqlookupds.
func (w *Verdict) OfCluster() []Problem {
	return filter(w.Ungrouped, func(p Problem) bool { return p.Topic == "" && p.NSQD == "" && p.Subject() != "nsqds" })
}

func filter[T any](all []T, keep func(T) bool) (out []T) {
	for _, v := range all {
		if keep(v) {
			out = append(out, v)
		}
	}
	return out
}
