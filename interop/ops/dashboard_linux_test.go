package ops

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql/parser"

	"nsqraft/interop/internal/harness"
)

// TestAlertsAndDashboardUseExistingMetrics scrapes an active cluster. Every metric and label that
// deploy/watching uses must exist, and no dashboard panel may be empty.
func TestAlertsAndDashboardUseExistingMetrics(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	cert, key := harness.Certificate(t)
	secure := []string{"--tls-cert=" + cert, "--tls-key=" + key}
	c := harness.StartCluster(t, secure...)
	d := harness.StartNSQDWith(t, "ours", append(secure, "--msg-timeout=100ms", "--copies=2", harness.ReplicaOptional, "--https-address="+harness.FreeAddr(t)), harness.TCPAddrs(c.Nodes)...)
	p := newPrometheus(t)
	p.addTargets("nsqlookupd", harness.HTTPAddrs(c.Nodes)...)
	p.addTargets("nsqd", d.HTTP)

	setPolicy(t, c.Nodes[0].HTTP, `{"topic":"late","channel":"c","max_attempts":1000,"dead_letter_topic":"dead"}`)
	d.Publish("dead", "x")
	d.CreateQueues("paused/c")
	harness.MustSend(t, "POST", d.HTTP, "/topic/pause?topic=paused", "")
	harness.MustSend(t, "POST", d.HTTP, "/channel/pause?topic=paused&channel=c", "")
	p.addTargets("nsqd", startWithUnappliedFiles(t).HTTP)
	clients := harness.StartClientFixture(t)
	clients.EnforceTopics()
	p.addTargets("nsqd", clients.NSQD.HTTP)
	killed := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	killed.Publish("stranded", "x")
	harness.Eventually(t, harness.ReadyTimeout, "the topic is registered", func() error {
		return harness.Get(c.Nodes[0].HTTP, "/lookup?topic=stranded", new(struct{}))
	})
	killed.Kill()
	harness.ReplaceCrashedNSQD(t, c.Nodes[0])

	trouble := map[string]nsq.HandlerFunc{
		"failing": func(*nsq.Message) error { return errors.New("the handler fails") },
		"late":    func(*nsq.Message) error { time.Sleep(300 * time.Millisecond); return nil },
	}
	for topic, handle := range trouble {
		if err := harness.Consumer(t, topic, handle).ConnectToNSQD(d.TCP); err != nil {
			t.Fatal(err)
		}
	}
	p.betweenScrapes = func() {
		for topic := range trouble { // a rate needs activity between two scrapes
			d.Publish(topic, "x")
		}
		clients.ExportAllMetrics()
		time.Sleep(20 * time.Millisecond)
		harness.Request("GET", c.Nodes[0].HTTP, "/lookup?topic=late", "")
	}

	var missing []string
	miss := func(format string, args ...any) { missing = append(missing, fmt.Sprintf(format, args...)) }
	harness.Eventually(t, harness.AdviceLimit, "all metrics and labels exist", func() error {
		missing = nil
		p.pass(5 * time.Minute)
		for _, rule := range slices.Concat(p.records, p.rules) {
			p.checkExpr(rule.Expr, miss)
		}
		for _, panel := range dashboard(t) {
			for _, target := range panel.Targets {
				expr := strings.NewReplacer("$nsqlookupds", ".+", "$nsqds", ".+", "$__rate_interval", "5m").Replace(target.Expr)
				p.checkExpr(expr, miss)
				result := p.query(expr)
				if len(result) == 0 {
					miss("panel %q has no data for %s", panel.Title, expr)
				}
				for _, name := range regexp.MustCompile(`{{(\w+)}}`).FindAllStringSubmatch(target.LegendFormat, -1) {
					if len(result) > 0 && !result[0].Metric.Has(name[1]) {
						miss("panel %q: no label %s in %v", panel.Title, name[1], result[0].Metric)
					}
				}
			}
		}
		if missing != nil {
			return errors.New(strings.Join(missing, "\n"))
		}
		return nil
	})
}

// startWithUnappliedFiles starts an nsqd whose auth file is invalid, and whose configuration requires a restart.
func startWithUnappliedFiles(t *testing.T) *harness.NSQD {
	users, config := harness.WriteFile(t, "users.toml", `anonymous = "viewer"`), harness.WriteFile(t, "nsqd.cfg", "")
	d := harness.StartNSQDWith(t, "ours", []string{"--auth-file=" + users, "--config=" + config})
	if err := errors.Join(os.WriteFile(users, nil, 0o600), os.WriteFile(config, []byte(`log_prefix = "x"`), 0o600)); err != nil {
		t.Fatal(err)
	}
	d.MustSignal(syscall.SIGHUP)
	return d
}

// problemRecords have series only during their problem, so checkExpr checks their expressions instead.
var problemRecords = []string{"nsq:nsqd_left_to_replica", "nsq:topic_publishers_stuck", "nsq:channel_not_ready"}

// checkExpr calls miss for each metric that expr selects and no daemon exports. It also calls miss
// for each label by which expr groups or matches, if none of its metrics has that label. It returns
// the labels of those metrics.
func (p *prometheus) checkExpr(expr string, miss func(format string, args ...any)) map[string]bool {
	p.t.Helper()
	tree, err := parser.ParseExpr(expr)
	if err != nil {
		p.t.Fatalf("%s: %v", expr, err)
	}
	known := map[string]bool{"dead_letter_topic": true} // it exists only with one kind
	var wanted []string
	parser.Inspect(tree, func(node parser.Node, _ []parser.Node) error {
		switch n := node.(type) {
		case *parser.VectorSelector:
			if i := slices.IndexFunc(p.records, func(r rulefmt.Rule) bool { return r.Record == n.Name }); i >= 0 && slices.Contains(problemRecords, n.Name) {
				maps.Copy(known, p.checkExpr(p.records[i].Expr, miss))
				break
			}

			// A kind or state exists only during its problem. TestAlerts and TestProcedures cause each.
			matchers := slices.DeleteFunc(slices.Clone(n.LabelMatchers), func(m *labels.Matcher) bool { return m.Name == "kind" || m.Name == "state" })
			alone := parser.VectorSelector{Name: n.Name, LabelMatchers: matchers}
			found := p.query(alone.String())
			if len(found) == 0 {
				miss("no metric %s", &alone)
			}
			for _, sample := range found {
				for name := range sample.Metric.Map() {
					known[name] = true
				}
			}
		case *parser.Call:
			if n.Func.Name == "label_replace" {
				known[n.Args[1].(*parser.StringLiteral).Val] = true
				wanted = append(wanted, n.Args[3].(*parser.StringLiteral).Val)
			}
		case *parser.AggregateExpr:
			wanted = append(wanted, n.Grouping...)
		case *parser.BinaryExpr:
			if n.VectorMatching != nil {
				wanted = append(wanted, n.VectorMatching.MatchingLabels...)
			}
		}
		return nil
	})
	for _, name := range wanted {
		if !known[name] {
			miss("no label %s in the metrics of %s", name, expr)
		}
	}
	return known
}

type panel struct {
	Title   string
	Targets []struct{ Expr, LegendFormat string }
}

// dashboard returns the panels that have queries.
func dashboard(t *testing.T) (panels []panel) {
	t.Helper()
	text, err := os.ReadFile("../deploy/watching/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var board struct{ Panels []panel }
	if err := json.Unmarshal(text, &board); err != nil {
		t.Fatal(err)
	}
	for _, p := range board.Panels {
		if len(p.Targets) > 0 {
			panels = append(panels, p)
		}
	}
	if len(panels) == 0 {
		t.Fatal("no panels")
	}
	return panels
}
