//go:build long

package ops

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// TestWorkloads runs applications with go-nsq, and observes nsqctl status, nsqadmin and a Prometheus server in
// real time. An unusual but healthy workload must never raise an alarm. A fault must be reported steadily as
// one problem.
func TestWorkloads(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	// The workloads mostly wait, so they all run at once, whatever -parallel is.
	var running sync.WaitGroup
	var starting sync.Mutex
	for name, c := range map[string]struct {
		start func(*workload)
		want  string // "severity kind", or "" if it is healthy
	}{
		"finishes in batches":     {finishesInBatches, ""},
		"long jobs with TOUCH":    {longJobs, ""},
		"only deferred publishes": {onlyDeferred, ""},
		"occasional retries":      {occasionalRetries, ""},
		"frequent deployments":    {frequentDeployments, ""},
		"sampling":                {sampling, ""},
		"standby consumer":        {standbyConsumer, ""},
		"max-in-flight 0":         {neverReady, "degraded not-ready"},
		"handler deadlocks":       {handlerDeadlocks, "degraded time-outs"},
		"misspelled channel":      {misspelledChannel, "degraded no-consumer"},
		"consumer misses an nsqd": {missesAnNSQD, "degraded consumers-elsewhere"},
		"a quarter is discarded":  {quarterDiscarded, "degraded consumers-fail"},
	} {
		running.Go(func() {
			t.Run(name, func(t *testing.T) {
				starting.Lock()
				started := sync.OnceFunc(starting.Unlock)
				defer started()
				w := newWorkload(t)
				started()
				w.server.discover(w.targets)
				c.start(w)
				w.observe(c.want)
			})
		})
	}
	running.Wait()
}

// A workload is a situation with an nsqd that has the channel orders/c, and a Prometheus server.
type workload struct {
	situation
	d       *harness.NSQD
	server  *prometheusServer
	targets map[string]string // jobs by instance
}

func newWorkload(t *testing.T) *workload {
	w := &workload{server: startPrometheusServer(t, 10*time.Second), targets: make(map[string]string)}
	if w.server == nil {
		t.Skip("prometheus is not installed")
	}
	l := harness.StartSubject(t, "ours", harness.Reachable)
	w.situation = situation{t: t, lookupd: l, admin: harness.StartNSQRaftAdmin(t, l.HTTP)}
	w.targets[l.HTTP] = "nsqlookupd"
	w.d = w.addNSQD()
	return w
}

func (w *workload) addNSQD() *harness.NSQD {
	d := w.nsqd()
	d.CreateQueues("orders/c")
	awaitRegistration(w.t, d)
	w.targets[d.HTTP] = "nsqd"
	return d
}

// reports returns an error unless all three tools report exactly the problems in want.
func (w *workload) reports(want ...string) error {
	shown, adminErr := overview(w.admin)
	alerts, alertsErr := w.server.alerts(time.Time{}, "firing")
	var fired []finding
	for _, a := range alerts {
		if a.severity != "note" {
			fired = append(fired, finding{severity: a.severity, kind: a.problem, text: a.name})
		}
	}
	errs := []error{adminErr, alertsErr}
	for tool, found := range map[string][]finding{"nsqctl": w.status(), "nsqadmin": shown, "Prometheus": fired} {
		if matches(found, "", want) != nil || len(found) != len(want) {
			errs = append(errs, fmt.Errorf("%s reports %v", tool, found))
		}
	}
	return errors.Join(errs...)
}

// observe waits for the problem, unless it is "", and checks that the verdict then stays the same.
func (w *workload) observe(problem string) {
	const interval = 7 * time.Second // no divisor of a workload's period
	steady := 3 * time.Minute        // longer than the waiting time of the channel alerts
	var want []string
	if problem != "" {
		want, steady = []string{problem}, 90*time.Second
		harness.Eventually(w.t, situationLimit, "all tools report "+problem, func() error {
			time.Sleep(interval)
			return w.reports(want...)
		})
	}
	for began := time.Now(); time.Since(began) < steady; {
		time.Sleep(interval)
		if err := w.reports(want...); err != nil {
			w.t.Errorf("want %q throughout; after %v:\n%v", want, time.Since(began).Round(time.Second), err)
		}
	}
}

// serve publishes two numbered messages a second, and connects a consumer with go-nsq's attempt limit.
func (w *workload) serve(handle nsq.HandlerFunc, settings ...string) *nsq.Consumer {
	c := w.consume(w.d, handle, append([]string{"max_attempts=5"}, settings...)...)
	var n byte
	w.every(500*time.Millisecond, func() {
		n++
		harness.Request("POST", w.d.HTTP, "/pub?topic=orders", string([]byte{n}))
	})
	return c
}

// visit consumes a channel of the topic orders for the given time, or until the test ends.
func (w *workload) visit(channel string, stay time.Duration) {
	config := nsq.NewConfig()
	config.DialTimeout = harness.ReadyTimeout
	c, err := nsq.NewConsumer("orders", channel, config)
	if err != nil {
		w.t.Error(err)
		return
	}
	c.SetLoggerLevel(nsq.LogLevelMax)
	c.AddHandler(nsq.HandlerFunc(succeed))
	defer c.Stop()
	if err := c.ConnectToNSQD(w.d.TCP); err != nil {
		w.t.Error(err)
	}
	select {
	case <-time.After(stay):
	case <-w.t.Context().Done():
	}
}

// failIf returns a handler that fails for the selected deliveries.
func failIf(fails func(*nsq.Message) bool) nsq.HandlerFunc {
	return func(m *nsq.Message) error {
		if fails(m) {
			return errors.New("the handler fails")
		}
		return nil
	}
}

func finishesInBatches(w *workload) {
	held := make(chan *nsq.Message, 200)
	w.serve(func(m *nsq.Message) error {
		m.DisableAutoResponse()
		held <- m
		return nil
	}, "max_in_flight=200")
	w.every(20*time.Second, func() {
		for range len(held) {
			(<-held).Finish()
		}
	})
}

func longJobs(w *workload) {
	w.consume(w.d, func(m *nsq.Message) error {
		for range 15 {
			time.Sleep(time.Second)
			m.Touch()
		}
		return nil
	}, "msg_timeout=5s")
	w.traffic(w.d, 16*time.Second, "x")
}

func onlyDeferred(w *workload) {
	w.consume(w.d, succeed)
	w.every(time.Second, func() { harness.Request("POST", w.d.HTTP, "/pub?topic=orders&defer=3600000", "x") })
}

func occasionalRetries(w *workload) {
	w.serve(failIf(func(m *nsq.Message) bool { return m.Body[0]%10 == 0 && m.Attempts == 1 }), "max_backoff_duration=2m", "default_requeue_delay=90s")
}

func frequentDeployments(w *workload) {
	w.every(time.Millisecond, func() {
		w.visit("c", 18*time.Second)
		time.Sleep(2 * time.Second)
	})
	w.traffic(w.d, 500*time.Millisecond, "x")
}

func sampling(w *workload) { w.serve(succeed, "sample_rate=10") }

func standbyConsumer(w *workload) {
	w.serve(succeed)
	w.consume(w.d, succeed, "max_in_flight=0")
}

func neverReady(w *workload) {
	c := w.serve(succeed)
	time.Sleep(5 * time.Second)
	c.ChangeMaxInFlight(0)
}

func handlerDeadlocks(w *workload) {
	var handled atomic.Int64
	w.serve(func(*nsq.Message) error {
		if handled.Add(1) > 20 {
			<-w.t.Context().Done()
		}
		return nil
	})
}

func misspelledChannel(w *workload) {
	old := w.serve(succeed)
	time.Sleep(5 * time.Second)
	old.Stop()
	w.every(time.Second, func() { w.visit("cc", time.Hour) })
}

func missesAnNSQD(w *workload) {
	w.serve(succeed)
	w.traffic(w.addNSQD(), time.Second, "x")
	w.server.discover(w.targets)
}

func quarterDiscarded(w *workload) {
	w.serve(failIf(func(m *nsq.Message) bool { return m.Body[0]%4 == 0 }), "default_requeue_delay=1s")
}
