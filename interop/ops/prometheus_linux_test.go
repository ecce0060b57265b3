package ops

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/model/textparse"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/template"
	"github.com/prometheus/prometheus/util/annotations"

	"nsqraft/interop/internal/harness"
)

// A prometheus scrapes real processes and evaluates deploy/watching/alerts.yaml with Prometheus'
// own parser and engine. Only its clock is simulated: each scrape advances it by scrapeEvery
// without a wait, so a rule with "for: 1h" fires within seconds.
type prometheus struct {
	t       *testing.T
	targets map[string]string // job by instance
	frozen  string            // a target whose scrapes fail without waiting for their timeout
	engine  *promql.Engine
	now     time.Time
	series  map[string]map[string]*promql.Series // by name and labels
	rules   []rulefmt.Rule                       // the alerts
	records []rulefmt.Rule
	// betweenScrapes, if not nil, is called before each scrape of pass.
	betweenScrapes func()
	since          map[string]time.Time // when an alert's condition began to hold, by its name and labels
}

// scrapeEvery is Prometheus' default scrape interval.
const scrapeEvery = time.Minute

func newPrometheus(t *testing.T) *prometheus {
	t.Helper()
	groups, errs := rulefmt.ParseFile("../deploy/watching/alerts.yaml", false, model.UTF8Validation)
	if errs != nil {
		t.Fatal(errors.Join(errs...))
	}
	p := &prometheus{t: t, now: time.Now(), targets: make(map[string]string), series: make(map[string]map[string]*promql.Series), since: make(map[string]time.Time),
		engine: promql.NewEngine(promql.EngineOpts{MaxSamples: 50_000_000, Timeout: time.Minute, LookbackDelta: 5 * time.Minute})}
	for _, g := range groups.Groups {
		for _, rule := range g.Rules {
			if rule.Record != "" {
				p.records = append(p.records, rule)
			} else {
				p.rules = append(p.rules, rule)
			}
		}
	}
	return p
}

// addTargets adds scrape targets, given as host:port, to a job.
func (p *prometheus) addTargets(job string, instances ...string) {
	for _, instance := range instances {
		p.targets[instance] = job
	}
}

// scrape reads all targets and evaluates the recording rules. It marks the series that are no longer exported as stale.
func (p *prometheus) scrape() {
	p.t.Helper()
	p.now = p.now.Add(scrapeEvery)
	for instance, job := range p.targets {
		up := 1.0
		if err := p.read(instance, job, p.add); err != nil {
			up = 0
		}
		p.add(labels.FromStrings(model.MetricNameLabel, "up", "job", job, "instance", instance), up)
	}
	for name := range p.series {
		if !strings.Contains(name, ":") {
			p.markStale(name)
		}
	}
	for _, rule := range p.records {
		for _, sample := range p.query(rule.Expr) {
			p.add(labels.NewBuilder(sample.Metric).Set(model.MetricNameLabel, rule.Record).Labels(), sample.F)
		}
		p.markStale(rule.Record)
	}
}

// add appends a sample at the current time.
func (p *prometheus) add(l labels.Labels, v float64) {
	name, key := l.Get(model.MetricNameLabel), l.String()
	if p.series[name] == nil {
		p.series[name] = make(map[string]*promql.Series)
	}
	if p.series[name][key] == nil {
		p.series[name][key] = &promql.Series{Metric: l}
	}
	s := p.series[name][key]
	s.Floats = append(s.Floats, promql.FPoint{T: p.now.UnixMilli(), F: v})
}

// markStale ends the series of a metric that have no sample at the current time.
func (p *prometheus) markStale(name string) {
	for _, s := range p.series[name] {
		if last := s.Floats[len(s.Floats)-1]; last.T < p.now.UnixMilli() && !value.IsStaleNaN(last.F) {
			p.add(s.Metric, math.Float64frombits(value.StaleNaN))
		}
	}
}

// read calls add for each sample of one target.
func (p *prometheus) read(instance, job string, add func(labels.Labels, float64)) error {
	if instance == p.frozen {
		return context.DeadlineExceeded
	}
	a, err := harness.Request("GET", instance, "/metrics", "")
	if err != nil {
		return err
	}
	if a.Status != http.StatusOK {
		return fmt.Errorf("status %d", a.Status)
	}
	parser, err := textparse.New(a.Body, a.Header.Get("Content-Type"), labels.NewSymbolTable(), textparse.ParserOptions{})
	if err != nil {
		return err
	}
	for {
		entry, err := parser.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			p.t.Errorf("Prometheus cannot parse the metrics of %s: %v", instance, err)
			return err
		}
		if entry != textparse.EntrySeries {
			continue
		}
		var l labels.Labels
		parser.Labels(&l)
		_, _, v := parser.Series()
		add(labels.NewBuilder(l).Set("job", job).Set("instance", instance).Labels(), v)
	}
}

// query evaluates an expression now.
func (p *prometheus) query(expr string) promql.Vector {
	p.t.Helper()
	q, err := p.engine.NewInstantQuery(p.t.Context(), p, nil, expr, p.now)
	if err != nil {
		p.t.Fatalf("%s: %v", expr, err)
	}
	defer q.Close()
	result := q.Exec(p.t.Context())
	vector, err := result.Vector()
	if err != nil {
		p.t.Fatalf("%s: %v", expr, err)
	}
	return slices.Clone(vector)
}

// A firing is an active alert, with its summary and description.
type firing struct{ name, severity, problem, summary, description string }

// pass advances the clock by d, with regular scrapes, and returns the alerts that fire at the end.
func (p *prometheus) pass(d time.Duration) (alerts []firing) {
	p.t.Helper()
	for end := p.now.Add(d); p.now.Before(end); {
		if p.betweenScrapes != nil {
			p.betweenScrapes()
		}
		p.scrape()
		alerts = p.evaluate()
	}
	return alerts
}

// evaluate returns the alerts that fire now.
func (p *prometheus) evaluate() (alerts []firing) {
	p.t.Helper()
	holds := make(map[string]time.Time)
	for _, rule := range p.rules {
		for _, sample := range p.query(rule.Expr) {
			key := fmt.Sprint(rule.Alert, rule.Labels, labels.NewBuilder(sample.Metric).Del(model.MetricNameLabel).Labels())
			holds[key] = p.now
			if first, ok := p.since[key]; ok {
				holds[key] = first
			}
			if p.now.Sub(holds[key]) >= time.Duration(rule.For) {
				alerts = append(alerts, firing{rule.Alert, rule.Labels["severity"], rule.Labels["problem"], p.expand(rule.Annotations["summary"], sample), p.expand(rule.Annotations["description"], sample)})
			}
		}
	}
	p.since = holds
	return alerts
}

// expand executes the template of an annotation.
func (p *prometheus) expand(text string, sample promql.Sample) string {
	p.t.Helper()
	data := template.AlertTemplateData(sample.Metric.Map(), nil, "", sample)
	ask := func(_ context.Context, expr string, _ time.Time) (promql.Vector, error) { return p.query(expr), nil }
	const variables = "{{$labels := .Labels}}{{$value := .Value}}" // Prometheus defines the same variables
	expanded, err := template.NewTemplateExpander(p.t.Context(), variables+text, "alert", data, model.TimeFromUnixNano(p.now.UnixNano()), ask, new(url.URL), []string{"missingkey=error"}).Expand()
	if err != nil {
		p.t.Errorf("%s: %v", text, err)
	}
	return expanded
}

// Querier implements storage.Queryable.
func (p *prometheus) Querier(mint, maxt int64) (storage.Querier, error) {
	return &storage.MockQuerier{SelectMockFunction: func(_ bool, _ *storage.SelectHints, matchers ...*labels.Matcher) storage.SeriesSet {
		set := &seriesSet{at: -1}
		for name, series := range p.series {
			if slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return m.Name == model.MetricNameLabel && !m.Matches(name) }) {
				continue
			}
			for _, s := range series {
				if !slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return !m.Matches(s.Metric.Get(m.Name)) }) {
					from, _ := slices.BinarySearchFunc(s.Floats, mint, func(f promql.FPoint, t int64) int { return int(f.T - t) })
					set.series = append(set.series, promql.Series{Metric: s.Metric, Floats: s.Floats[from:]})
				}
			}
		}
		return set
	}}, nil
}

// A seriesSet implements storage.SeriesSet.
type seriesSet struct {
	series []promql.Series
	at     int
}

func (s *seriesSet) Next() bool { s.at++; return s.at < len(s.series) }

func (s *seriesSet) At() storage.Series { return promql.NewStorageSeries(s.series[s.at]) }

func (s *seriesSet) Err() error { return nil }

func (s *seriesSet) Warnings() annotations.Annotations { return nil }

// alertNames returns the sorted names of alerts, separated by spaces.
func alertNames(alerts []firing) string {
	var all []string
	for _, a := range alerts {
		all = append(all, a.name)
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}
