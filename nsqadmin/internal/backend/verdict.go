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
	Word  health.Word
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
	Silence health.Silence
	Key     string // under which the silence is stored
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
	Problems  []Problem           // not silenced, and without notes; worst first, and grouped by kind
	Notes     []Problem           // not silenced; grouped by kind
	Known     []SilencedProblem   // silenced problems and notes
	Planned   []health.Silenced   // the unexpired silences that were set in advance
	NSQDs     []*clusterinfo.Node // as in health.Verdict
	Ungrouped []Problem           // all problems and notes, ungrouped
	Topics    []TopicHealth       // parallel to View.Topics
}

// GrowthSpan is the period over which growth is measured.
const GrowthSpan = 5 * time.Minute

// A HealthSource provides the recorded data that the health check needs in addition to a View.
type HealthSource interface {
	Latest(k series.Key, m series.Metric) (value float64, ok bool)
	Growth(k series.Key, span time.Duration) (perSecond float64, ok bool)
	LeaderPeriods(span time.Duration) []series.LeaderPeriod
	ActiveSilences() map[string]health.Silence
	Events(limit int, keep func(*audit.Event) bool) []*audit.Event
}

// VerdictCache runs the health check once for each View and caches the result. The zero value is
// ready to use. It is safe for concurrent use.
type VerdictCache struct {
	checker health.Checker

	mu     sync.Mutex
	of     *health.Verdict // of and with are the inputs from which latest was built
	with   map[string]health.Silence
	latest *Verdict
}

// Evaluate returns the verdict for v. Views must be passed in chronological order.
func (c *VerdictCache) Evaluate(src HealthSource, v *clusterinfo.View) *Verdict {
	c.checker.PausedBy(pauses(src))
	c.checker.SetSilences(src.ActiveSilences())
	found := c.checker.Check(v)
	c.mu.Lock()
	defer c.mu.Unlock()
	if silences := src.ActiveSilences(); c.latest == nil || c.of != found || !maps.Equal(c.with, silences) {
		c.of = found
		c.with = silences
		c.latest = NewVerdict(src, v, found, silences)
	}
	return c.latest
}

// pauses returns the pause and unpause actions in the audit log.
func pauses(src HealthSource) (done []cluster.Event) {
	for _, e := range src.Events(audit.MaxEvents, func(e *audit.Event) bool { return strings.Contains(e.Action, "pause_") }) {
		done = append(done, e.Event)
	}
	return done
}

// NewVerdict combines found, the health check's result for v, with the rates in src and the silences.
func NewVerdict(src HealthSource, v *clusterinfo.View, found *health.Verdict, silences map[string]health.Silence) *Verdict {
	vd := &Verdict{At: found.At, Checks: found.Checks, NSQDs: found.NSQDs, Topics: make([]TopicHealth, len(found.Topics))}
	for i := range found.Topics {
		vd.Topics[i] = newTopicHealth(src, v.Topics[i], &found.Topics[i])
	}

	open, aside := found.Aside(silences)
	for _, g := range health.Grouped(open) {
		if p := newProblem(src, v, g); p.Level == Notice {
			vd.Notes = append(vd.Notes, p)
		} else {
			vd.Problems = append(vd.Problems, p)
		}
	}
	for _, k := range aside {
		vd.Known = append(vd.Known, SilencedProblem{newProblem(src, v, health.Group{Problem: k.Problem}), k.Silence, k.Key})
	}
	vd.Planned = filter(health.Dormant(silences, nil, found.At), func(k health.Silenced) bool { return k.Planned() })

	for _, p := range found.Problems {
		vd.Ungrouped = append(vd.Ungrouped, newProblem(src, v, health.Group{Problem: p}))
		if t := vd.Topic(p.Topic); t != nil {
			t.add(&p)
		}
		if c := vd.Channel(p.Topic, p.Channel); c != nil {
			c.add(&p)
		}
	}

	vd.setBanner(v, found, aside)
	return vd
}

// About returns the query string of the page that silences the problem.
func (p Problem) About() string {
	if len(p.Members) > 0 {
		return "?" + url.Values{"kind": {string(p.Kind)}}.Encode()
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
	case one.OfAllNSQDs(), one.OfClients():
		p.Path = []string{"nodes"}
	case health.Replicated(v):
		p.Path = []string{"cluster"}
	default:
		p.Path = []string{"lookup"}
	}
	if len(g.Members) > 0 {
		p.Path, p.Query = p.List()
	}

	if one.Kind == health.KindNoLeader { // the leader log has a more exact start time
		if periods := src.LeaderPeriods(time.Hour); len(periods) > 0 && periods[len(periods)-1].Node == "" {
			p.Since = periods[len(periods)-1].From
			p.Older = false
		}
	}
	return p
}

// List returns the path and query of the page that lists the subject of p among others of its kind.
func (p Problem) List() (path []string, query string) {
	switch page := p.Path[0]; page {
	case "topics", "channels":
		if len(p.Path) == 3 {
			page = "channels"
		}
		if p.Level == Notice {
			return []string{page}, "?f=notes"
		}
		return []string{page}, "?f=attention"
	case "nodes":
		return []string{page}, "?sort=state"
	default:
		return []string{page}, ""
	}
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
func (vd *Verdict) findings() []health.Problem {
	found := make([]health.Problem, len(vd.Ungrouped))
	for i, p := range vd.Ungrouped {
		found[i] = p.Problem
	}
	return found
}

// setBanner sets the health banner of every page from the worst problem.
func (vd *Verdict) setBanner(v *clusterinfo.View, found *health.Verdict, known []health.Silenced) {
	switch {
	case v.At.IsZero():
		vd.Level = Neutral
		vd.Text = "Starting."
		vd.Do = "Waiting for the first response from a daemon."
		return
	case len(vd.Problems) == 0:
		headline, well := found.Headline(known)
		vd.Level = Good
		vd.Text = headline + "."
		vd.Do = vd.healthySummary(v)
		if !well {
			vd.Level = Notice
			vd.LinkText = "Details"
		}
		if n := len(vd.Notes); n > 0 {
			vd.LinkText = format.Count(n, "note")
		}
		return
	}
	first := vd.Problems[0]
	vd.Level = first.Level
	vd.Text = first.What
	vd.Do = first.Do
	vd.Path = first.Path
	vd.Query = first.Query
	vd.LinkText = "Details"
	if more := len(vd.Problems) - 1; more > 0 {
		vd.LinkText = fmt.Sprintf("View all %d problems", more+1)
		vd.Path = nil
	}
}

// Mark returns a symbol for the browser tab's title, where space is short. It is "" if the
// cluster is healthy.
func (vd *Verdict) Mark() string { return map[Level]string{Bad: "✖", Caution: "⚠"}[vd.Level] }

// Spoken returns the text that screen readers announce when the verdict changes.
func (vd *Verdict) Spoken() string {
	switch vd.Level {
	case Bad:
		return "Critical: " + vd.Text
	case Caution:
		return "Needs attention: " + vd.Text
	}
	return vd.Text
}

// healthySummary returns a one-sentence summary of the daemons.
func (vd *Verdict) healthySummary(v *clusterinfo.View) string {
	stale := len(filter(vd.NSQDs, (*clusterinfo.Node).Stale))
	text := format.Count(len(vd.NSQDs), "nsqd") + " up"
	if stale > 0 {
		text = fmt.Sprintf("%d of %s up", len(vd.NSQDs)-stale, format.Count(len(vd.NSQDs), "nsqd"))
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
func (vd *Verdict) OfTopic(topic, channel string) []Problem {
	return filter(vd.Ungrouped, func(p Problem) bool {
		return p.Topic == topic && topic != "" && (channel == "" || p.Channel == channel)
	})
}

// OfNSQD returns the problems of the nsqd at address.
func (vd *Verdict) OfNSQD(address string) []Problem {
	return filter(vd.Ungrouped, func(p Problem) bool { return p.NSQD == address })
}

// OfNSQDs returns the problems that concern the nsqds as a whole, or their clients.
func (vd *Verdict) OfNSQDs() []Problem {
	return filter(vd.Ungrouped, func(p Problem) bool { return p.OfAllNSQDs() || p.OfClients() })
}

// OfCluster returns the problems that concern the nsqlookupds.
func (vd *Verdict) OfCluster() []Problem {
	return filter(vd.Ungrouped, func(p Problem) bool { return p.Topic == "" && p.NSQD == "" && !p.OfAllNSQDs() && !p.OfClients() })
}

func filter[T any](all []T, keep func(T) bool) (out []T) {
	for _, v := range all {
		if keep(v) {
			out = append(out, v)
		}
	}
	return out
}
