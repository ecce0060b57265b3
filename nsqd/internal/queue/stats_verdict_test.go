package queue

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	checks "nsqraft/internal/admin/health"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
)

// A behaviour describes the simulated producers and consumers during one phase.
type behaviour string

const (
	working      behaviour = "working"
	absent       behaviour = "no consumers"
	requeuingAll behaviour = "requeuing everything"
	hanging      behaviour = "hanging"
	backingOff   behaviour = "at RDY 0"
	crashing     behaviour = "crashing"
	overloaded   behaviour = "too slow"
	oversized    behaviour = "publishing oversized messages"
)

var faults = []behaviour{absent, requeuingAll, hanging, backingOff, crashing, overloaded, oversized}

const messageTimeout = 10 * time.Second

// A ledger is the test's own record of a workload. It uses none of nsqd's measurements.
type ledger struct {
	unfinished   int
	progressed   time.Time // when a message was last finished, or none was unfinished
	refused      int       // publishes since the last accepted one
	lastAbnormal time.Time // when a fault was last active, or its backlog last existed
}

// A workload drives one channel, one second at a time.
type workload struct {
	*lab
	ledger
	rand      *rand.Rand
	routes    http.Handler
	target    *Channel
	consumers []*Consumer
	second    int

	rate, period int     // rate*period messages are published every period seconds
	retries      float64 // share of first deliveries that a working consumer requeues
	retryDelay   time.Duration
}

func (w *workload) post(body string) bool {
	answer := httptest.NewRecorder()
	w.routes.ServeHTTP(answer, httptest.NewRequest("POST", "/mpub?topic=t", strings.NewReader(body)))
	return answer.Code == http.StatusOK
}

func (w *workload) setConsumers(n int) {
	for len(w.consumers) > n {
		w.target.unsubscribe(w.consumers[0])
		w.consumers = w.consumers[1:]
	}
	for len(w.consumers) < n {
		co := &Consumer{timeout: int64(messageTimeout), wake: make(chan struct{}, 1), describe: func() stats.Client { return stats.Client{} }}
		if err := w.target.subscribe(co, 0); err != nil {
			w.T.Fatal(err)
		}
		w.consumers = append(w.consumers, co)
	}
}

func (w *workload) step(b behaviour) {
	w.second++
	switch n := w.rate * w.period; {
	case b == oversized && !w.post(strings.Repeat("x", 100)):
		w.refused++
	case w.second%w.period == 0 && w.post(strings.Repeat("m\n", n)):
		w.unfinished, w.refused = w.unfinished+n, 0
	}
	restart := b == working && w.second%97 >= 94 // a deployment of the consumers
	if b == absent || restart || (b == crashing && w.second%3 == 0) {
		w.setConsumers(0)
	} else {
		w.setConsumers(2)
	}
	capacity := 4 * w.rate
	if b == overloaded {
		capacity = w.rate / 2
	}
	for i := range w.consumers {
		capacity = w.consume(w.consumers[(i+w.second)%len(w.consumers)], b, capacity)
	}
	if w.unfinished == 0 {
		w.progressed = time.Now()
	}
	if b != working || w.unfinished > 2*w.rate*(w.period+10) {
		w.lastAbnormal = time.Now()
	}
	time.Sleep(time.Second)
	// Timeouts and requeue delays end at this instant too. Their order must not change the seed's workload.
	synctest.Wait()
}

// consume lets co handle up to capacity messages, and returns the unused capacity.
func (w *workload) consume(co *Consumer, b behaviour, capacity int) int {
	for ; capacity > 0; capacity-- {
		w.target.mu.Lock()
		ready := co.inFlight + 1
		w.target.mu.Unlock()
		if b == backingOff {
			ready = 0
		} else if b == hanging {
			ready = 1
		}
		w.target.setReady(co, ready)
		batch := w.target.take(co, nil)
		if len(batch) == 0 {
			break
		}
		switch m := batch[0]; {
		case b == hanging || b == crashing:
			return capacity
		case b == requeuingAll || (m.Attempts == 1 && w.rand.Float64() < w.retries):
			if err := w.target.requeue(co, m.ID, w.retryDelay); err != nil {
				w.T.Fatal(err)
			}
		default:
			w.target.finish(co, []MessageID{m.ID}, func(_ MessageID, err error) { w.T.Fatal(err) })
			w.unfinished, w.progressed = w.unfinished-1, time.Now()
		}
	}
	return capacity
}

// alarms returns the kinds of the problems that j finds in the JSON of /stats. With upstream, it removes
// the measurements first.
func (w *workload) alarms(j *checks.Checker, upstream bool) (kinds []string) {
	answer := httptest.NewRecorder()
	w.routes.ServeHTTP(answer, httptest.NewRequest("GET", "/stats?format=json&include_clients=false&include_mem=false", nil))
	stats := new(clusterinfo.NodeStats)
	if err := json.Unmarshal(answer.Body.Bytes(), stats); err != nil {
		w.T.Fatal(err)
	}
	if upstream {
		stats.Refusals, stats.Topics[0].Channels[0].Progress = nil, nil
	}
	node := &clusterinfo.Node{Address: "nsqd:4151", State: clusterinfo.Up, Stats: stats, StatsAt: time.Now(), DiskFreeBytes: -1}
	registry := &clusterinfo.Lookupd{Address: "nsqlookupd:4161", State: clusterinfo.Up, AnsweredAt: time.Now(),
		Cluster: &clusterinfo.Cluster{NodeID: "n1", Role: "leader", Leader: "n1", Ready: true, Voters: 1,
			Members: []*clusterinfo.Member{{ID: "n1", Role: "leader", Voter: true, Healthy: true, Ready: true}}},
		Policies: &clusterinfo.RegistryPolicies{Set: w.env.policies.Load()}}
	node.Lookupds, node.Topics = []string{registry.Address}, []clusterinfo.ProducerTopic{{Topic: "t"}}
	for _, p := range j.Check(clusterinfo.NewView(time.Now(), []*clusterinfo.Lookupd{registry}, []*clusterinfo.Node{node})).Problems {
		if p.Severity != checks.Note {
			kinds = append(kinds, string(p.Kind))
		}
	}
	return kinds
}

// exported reports whether /metrics shows the problem of the given kind.
func (w *workload) exported(kind string) bool {
	answer := httptest.NewRecorder()
	w.routes.ServeHTTP(answer, httptest.NewRequest("GET", "/metrics", nil))
	return strings.Contains(answer.Body.String(), fmt.Sprintf(`nsqd_channel_problem{channel="c",kind=%q,topic="t"} 1`, kind)) ||
		(kind == "publishes-refused" && strings.Contains(answer.Body.String(), `nsqd_publishes_failing{reason="too_large"} 2`))
}

// TestVerdictMatchesLedger generates workloads and faults, and compares the health verdict with a ledger.
// A Checker without history, a Checker with history and /metrics must agree. The estimate for upstream nsqd
// must meet the same requirements, except for refused publishes, which it cannot see.
func TestVerdictMatchesLedger(t *testing.T) {
	t.Parallel()
	for seed := range uint64(2 * len(faults)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inLab(t, func(o *options.Options) { o.MaxMsgSize = 10 }, func(l *lab) {
				l.checkDiskRarely()
				r := seeded.Rand(t, seed, 0)
				w := &workload{lab: l, rand: r, routes: l.Server.Routes(), rate: 2 + r.IntN(10), period: []int{1, 1, 7, 20}[r.IntN(4)],
					retries: r.Float64() / 5, retryDelay: time.Duration(r.IntN(3)) * 2 * time.Second}
				topic, err := l.Topic("t")
				if err != nil {
					l.T.Fatal(err)
				}
				if w.target, err = topic.Channel("c"); err != nil {
					l.T.Fatal(err)
				}
				l.setPolicies(policy.Policy{Selector: policy.Selector{Topic: "t"}, DelayLimit: policy.Duration(time.Minute)})
				w.setConsumers(2)
				w.progressed = time.Now()
				w.verify([]behaviour{working, faults[int(seed)%len(faults)], working, faults[r.IntN(len(faults))], working})
			})
		})
	}
}

func (w *workload) verify(phases []behaviour) {
	t := w.T
	var running, estimating checks.Checker
	for _, b := range phases {
		began, raised := time.Now(), false
		for n := range 240 + w.rand.IntN(120) {
			w.step(b)
			if n%4 != 0 {
				continue
			}
			alarms := w.alarms(new(checks.Checker), false)
			if other := w.alarms(&running, false); !slices.Equal(alarms, other) {
				t.Fatalf("%s for %d s: a new judge finds %q, and a running one %q", b, n, alarms, other)
			}
			estimated := w.alarms(&estimating, true)
			var wrong string
			detection := 45 * time.Second
			if b == absent { // the delay limit governs a channel without consumers
				detection = time.Minute + 10*time.Second
			}
			// The manual's limit: an upstream nsqd does not report a hung consumer, so the estimate needs 10 timeouts.
			// The two consumers cause them in 50 seconds.
			estimateDue := b != hanging || time.Since(w.progressed) > 5*messageTimeout+time.Second
			switch stuck := time.Since(w.progressed) > detection; {
			case stuck && (alarms == nil || (estimateDue && estimated == nil)):
				wrong = "no alarm while the channel is stuck"
			case w.refused >= 10 && !slices.Contains(alarms, "publishes-refused"):
				wrong = "no alarm while publishing fails"
			case b == overloaded && time.Since(began) > 3*time.Minute && (alarms == nil || estimated == nil):
				wrong = "no alarm while the backlog grows"
			case time.Since(w.lastAbnormal) > 65*time.Second && (alarms != nil || estimated != nil):
				wrong = "an alarm on healthy traffic"
			case b != working && raised && alarms == nil:
				wrong = "the alarm ended while the fault lasts"
			case alarms != nil && !raised && !w.exported(alarms[0]) && b != working:
				wrong = "/metrics lacks the problem"
			}
			if wrong != "" {
				t.Fatalf("%s for %d s: %s\nalarms %q, estimated %q\n%d/s every %d s, ledger %+v\n%+v", b, n, wrong, alarms, estimated, w.rate, w.period, w.ledger, w.Channel("t", "c").Progress)
			}
			raised = b != working && alarms != nil
		}
		for b == working && time.Since(w.lastAbnormal) < 70*time.Second { // the next fault starts on a healthy channel
			w.step(b)
			w.alarms(&estimating, true)
		}
	}
}
