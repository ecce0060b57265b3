package nsqadmin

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
	"nsqraft/internal/api/wire"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/series"
)

// A level is a severity. It is also the name of a colour and an icon.
type level string

const (
	good    level = "ok"
	neutral level = "off" // idle, but not a problem
	notice  level = "info"
	caution level = "warn"
	bad     level = "bad"
)

func (l level) rank() int { return slices.Index([]level{good, neutral, notice, caution, bad}, l) }

func levelOf(s health.Severity) level {
	return map[health.Severity]level{health.Fine: good, health.Note: notice, health.Degraded: caution, health.Down: bad}[s]
}

// A status is the one-word state of an object, with its level and explanation.
type status struct {
	Level level
	Word  string
	Why   string
}

func statusOf(s health.State) status {
	if s.Idle {
		return status{neutral, s.Word, s.Why}
	}
	return status{levelOf(s.Severity), s.Word, s.Why}
}

// A problem is one finding of the health check, or a group of findings of one kind.
type problem struct {
	health.Group
	Level level
	Path  []string // path elements of the page with the details
	Query string   // query string for that page, such as "?f=attention"
}

// A silencedProblem is a silenced problem.
type silencedProblem struct {
	problem
	Notice health.Notice
}

// A verdict is the health check's result for a View, prepared for the pages.
type verdict struct {
	At        time.Time
	Level     level
	Text      string // the health summary; it does not change while the state is the same
	Do        string // the remedy, or a summary of the cluster if it is healthy
	Path      []string
	Query     string
	LinkText  string
	Checks    []health.Check
	Problems  []problem           // not silenced; worst first, and grouped by kind
	Known     []silencedProblem   // silenced
	NSQDs     []*clusterinfo.Node // as in health.Verdict
	ungrouped []problem           // all problems, ungrouped
	topics    []topicHealth       // parallel to View.Topics
}

// A topicHealth is a topic with its health status and rates.
type topicHealth struct {
	*clusterinfo.Topic
	status
	pub, fin, growth float64 // per second; NaN: unknown
	noConsumer       bool    // some channel has messages and no consumer
	backlog          bool    // some queue has more than a transient backlog
	paused           bool    // the topic or one of its channels is paused
	hasProblem       bool    // a problem concerns the topic
	pausedAt         time.Time
	channels         []health.Channel
}

// State and SomePaused are for templates.
func (t *topicHealth) State() status    { return t.status }
func (t *topicHealth) SomePaused() bool { return t.paused }

// growthSpan is the period over which growth is measured.
const growthSpan = 5 * time.Minute

// A healthSource provides the recorded data that the health check needs in addition to a View.
type healthSource interface {
	latest(k series.Key, m series.Metric) (value float64, ok bool)
	growth(k series.Key, span time.Duration) (perSecond float64, ok bool)
	leaderPeriods(span time.Duration) []series.LeaderPeriod
	activeSilences() map[string]health.Notice
	events(limit int, keep func(*audit.Event) bool) []*audit.Event
}

// verdictCache runs the health check once for each View and caches the result. The zero value is
// ready to use. It is safe for concurrent use.
type verdictCache struct {
	judge health.Judge

	mu     sync.Mutex
	of     *health.Verdict // of and with are the inputs from which latest was built
	with   map[string]health.Notice
	latest *verdict
}

// evaluate returns the verdict for v. Views must be passed in chronological order.
func (j *verdictCache) evaluate(src healthSource, v *clusterinfo.View) *verdict {
	j.judge.HandedOn(leadershipTransfers(src))
	j.judge.PausedBy(pauses(src))
	j.judge.Noticed(src.activeSilences())
	found := j.judge.Look(v)
	j.mu.Lock()
	defer j.mu.Unlock()
	if notices := src.activeSilences(); j.latest == nil || j.of != found || !maps.Equal(j.with, notices) {
		j.of, j.with, j.latest = found, notices, newVerdict(src, v, found, notices)
	}
	return j.latest
}

// leadershipTransfers returns the times of recent manual leadership transfers.
func leadershipTransfers(src healthSource) (at []time.Time) {
	for _, e := range src.events(100, func(e *audit.Event) bool { return e.Action == "transfer_leadership" }) {
		at = append(at, e.At)
	}
	return at
}

// pauses returns the pause and unpause actions in the audit log.
func pauses(src healthSource) (done []cluster.Event) {
	for _, e := range src.events(audit.MaxEvents, func(e *audit.Event) bool { return strings.Contains(e.Action, "pause_") }) {
		done = append(done, e.Event)
	}
	return done
}

func newVerdict(src healthSource, v *clusterinfo.View, found *health.Verdict, notices map[string]health.Notice) *verdict {
	w := &verdict{At: found.At, Checks: found.Checks, NSQDs: found.NSQDs, topics: make([]topicHealth, len(found.Topics))}
	for i, t := range found.Topics {
		k := series.Key{Topic: v.Topics[i].Name}
		w.topics[i] = topicHealth{Topic: v.Topics[i], status: statusOf(t.State), pub: rateOf(src, k, series.Published), fin: rateOf(src, k, series.Finished),
			growth: growthOf(src, k), noConsumer: t.NoConsumer, backlog: t.Backlog, paused: t.SomePaused, pausedAt: t.PausedAt, channels: t.Channels}
	}
	open, aside := found.Aside(notices)
	for _, g := range health.Grouped(open) {
		w.Problems = append(w.Problems, newProblem(src, v, g))
	}
	for _, k := range aside {
		w.Known = append(w.Known, silencedProblem{newProblem(src, v, health.Group{Problem: k.Problem}), k.Notice})
	}
	for _, p := range found.Problems {
		w.ungrouped = append(w.ungrouped, newProblem(src, v, health.Group{Problem: p}))
		if i, ok := w.index(p.Topic); ok {
			w.topics[i].hasProblem = true
		}
	}
	w.setBanner(v, found, aside)
	return w
}

// About returns the query string of the page that silences the problem.
func (p problem) About() string {
	if len(p.Members) > 0 {
		return "?" + url.Values{"kind": {p.Kind}}.Encode()
	}
	return "?" + url.Values{"id": {p.ID()}}.Encode()
}

func newProblem(src healthSource, v *clusterinfo.View, g health.Group) problem {
	p := problem{Group: g, Level: levelOf(g.Severity)}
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
		if periods := src.leaderPeriods(time.Hour); len(periods) > 0 && periods[len(periods)-1].Node == "" {
			p.Since, p.Older = periods[len(periods)-1].From, false
		}
	}
	return p
}

func rateOf(src healthSource, k series.Key, m series.Metric) float64 {
	if v, ok := src.latest(k, m); ok {
		return v
	}
	return math.NaN()
}

func growthOf(src healthSource, k series.Key) float64 {
	if v, ok := src.growth(k, growthSpan); ok {
		return v
	}
	return math.NaN()
}

// findings returns all problems, including silenced ones, as the health check reported them.
func (w *verdict) findings() []health.Problem {
	found := make([]health.Problem, len(w.ungrouped))
	for i, p := range w.ungrouped {
		found[i] = p.Problem
	}
	return found
}

// index returns the position of topic in w.topics.
func (w *verdict) index(topic string) (i int, ok bool) {
	return slices.BinarySearchFunc(w.topics, topic, func(t topicHealth, name string) int { return strings.Compare(t.Name, name) })
}

// pausedAt returns when a topic, or one of its channels, was paused according to health.Topic.
func (w *verdict) pausedAt(topic, channel string) time.Time {
	i, ok := w.index(topic)
	switch {
	case !ok:
		return time.Time{}
	case channel == "":
		return w.topics[i].pausedAt
	}
	for at, c := range w.topics[i].Topic.Channels {
		if c.Name == channel {
			return w.topics[i].channels[at].PausedAt
		}
	}
	return time.Time{}
}

// channel returns the status of a channel.
func (w *verdict) channel(topic, channel string) status {
	i, ok := w.index(topic)
	if !ok {
		return status{neutral, "unknown", "not polled yet"}
	}
	t := &w.topics[i]
	at := slices.IndexFunc(t.Channels, func(c *clusterinfo.Channel) bool { return c.Name == channel })
	if at < 0 {
		return status{neutral, "unknown", "not polled yet"}
	}
	return statusOf(t.channels[at].State)
}

// setBanner sets the health banner of every page from the worst problem.
func (w *verdict) setBanner(v *clusterinfo.View, found *health.Verdict, known []health.Known) {
	switch {
	case v.At.IsZero():
		w.Level, w.Text, w.Do = neutral, "Starting.", "Waiting for the first response from a daemon."
		return
	case len(w.Problems) == 0 || w.Problems[0].Level == notice:
		calm, well := found.Headline(known)
		w.Level, w.Text, w.Do = good, calm+".", w.healthySummary(v)
		if !well {
			w.Level, w.LinkText = notice, "Details"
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
func (w *verdict) Mark() string { return map[level]string{bad: "✖", caution: "⚠"}[w.Level] }

// Spoken returns the text that screen readers announce when the verdict changes.
func (w *verdict) Spoken() string {
	switch w.Level {
	case bad:
		return "Critical: " + w.Text
	case caution:
		return "Needs attention: " + w.Text
	}
	return w.Text
}

// healthySummary returns a one-sentence summary of the daemons.
func (w *verdict) healthySummary(v *clusterinfo.View) string {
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

// A verdictJSON is a verdict in the API.
type verdictJSON struct {
	Level    level          `json:"level"` // ok, off (no data yet), warn or bad; ignores silenced problems
	Text     string         `json:"text"`
	Do       string         `json:"do"`
	Problems []problemJSON  `json:"problems"` // worst first
	Checks   []health.Check `json:"checks"`
}

type problemJSON struct {
	Kind    string    `json:"kind"`  // a stable identifier, such as no-consumer
	Level   level     `json:"level"` // info, warn or bad
	Text    string    `json:"text"`
	Why     string    `json:"why"`
	Do      string    `json:"do"`
	Since   time.Time `json:"since"`
	Topic   string    `json:"topic,omitempty"`
	Channel string    `json:"channel,omitempty"`
	Node    string    `json:"node,omitempty"` // an nsqd
	Lookupd string    `json:"nsqlookupd,omitempty"`
	Known   bool      `json:"known,omitempty"` // the problem is silenced
	Command string    `json:"command"`         // fixes the problem or shows its details
	Check   string    `json:"check"`
}

func (w *verdict) json() *verdictJSON {
	out := &verdictJSON{w.Level, w.Text, w.Do, make([]problemJSON, len(w.ungrouped)), w.Checks}
	if w.Level == notice {
		out.Level = good
	}
	for i, p := range w.ungrouped {
		known := slices.ContainsFunc(w.Known, func(k silencedProblem) bool { return k.ID() == p.ID() })
		out.Problems[i] = problemJSON{p.Kind, p.Level, p.What, p.Why, p.Do, p.Since, p.Topic, p.Channel, p.NSQD, p.Lookupd, known, p.Command, p.Check()}
	}
	return out
}

// pageTopicFilters lists the topic filters of /topics.
var pageTopicFilters = []struct {
	Key, Title string
	is         func(*topicHealth) bool
}{
	{"", "All", func(*topicHealth) bool { return true }},
	{"attention", "Needs attention", func(t *topicHealth) bool { return t.hasProblem || t.Level.rank() >= caution.rank() }},
	{"backlog", "Backlog", func(t *topicHealth) bool { return t.backlog }},
	{"noconsumer", "No consumer", func(t *topicHealth) bool { return t.noConsumer }},
	{"paused", "Paused", func(t *topicHealth) bool { return t.paused }},
	{"inactive", "Inactive", func(t *topicHealth) bool { return t.Inactive() }},
	{"ephemeral", "Ephemeral", func(t *topicHealth) bool { return wire.Ephemeral(t.Name) }},
}

// ofTopic returns the problems of topic, restricted to channel unless that is "".
func (w *verdict) ofTopic(topic, channel string) []problem {
	return filter(w.ungrouped, func(p problem) bool {
		return p.Topic == topic && topic != "" && (channel == "" || p.Channel == channel)
	})
}

func (w *verdict) ofNSQD(address string) []problem {
	return filter(w.ungrouped, func(p problem) bool { return p.NSQD == address })
}

// ofNSQDs returns the problems that concern the nsqds as a whole.
func (w *verdict) ofNSQDs() []problem {
	return filter(w.ungrouped, func(p problem) bool { return p.Subject() == "nsqds" })
}

// ofCluster returns the problems that concern the nsqlookupds.
func (w *verdict) ofCluster() []problem {
	return filter(w.ungrouped, func(p problem) bool { return p.Topic == "" && p.NSQD == "" && p.Subject() != "nsqds" })
}

func filter[T any](all []T, keep func(T) bool) (out []T) {
	for _, v := range all {
		if keep(v) {
			out = append(out, v)
		}
	}
	return out
}

// staleness formats the age of the stalest nsqlookupd's data, such as " (3 s old)".
func staleness(v *clusterinfo.View) string {
	oldest := int64(-1)
	for _, l := range v.Lookupds {
		if l.State == clusterinfo.Up {
			oldest = max(oldest, l.StaleMS)
		}
	}
	if oldest < 500 { // includes -1, for unknown
		return ""
	}
	return " (" + format.Span((time.Duration(oldest) * time.Millisecond).Round(time.Second)) + " old)"
}

// sentence appends a period to external text that lacks one.
func sentence(text string) string {
	if text == "" || strings.HasSuffix(text, ".") {
		return text
	}
	return text + "."
}

func abs(n int64) int64 { return max(n, -n) }
