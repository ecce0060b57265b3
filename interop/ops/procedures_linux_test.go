//go:build long

package ops

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// TestProcedures follows the documented procedures. After each step, nsqctl status, nsqadmin and the alerts
// must agree, and at the end all must be healthy.
func TestProcedures(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	for name, play := range map[string]func(*procedure){
		"scale-down":    scaleDown,
		"hand-over":     handOver,
		"failover":      failover,
		"frozen nsqd":   frozenNSQD,
		"upgrade":       rollingRestart,
		"redrive":       redriveAfterRepair,
		"max-in-flight": raiseMaxInFlight,
	} {
		t.Run(name, func(t *testing.T) {
			c := harness.StartMemoryCluster(t)
			p := &procedure{cluster: c, engine: newPrometheus(t), server: startPrometheusServer(t, 2*time.Second),
				situation: situation{t: t, lookupd: &harness.Subject{HTTP: c.Nodes[0].HTTP}, admin: harness.StartNSQRaftAdmin(t, c.Nodes[0].HTTP)}}
			p.engine.addTargets("nsqlookupd-eu", harness.HTTPAddrs(c.Nodes)...)
			play(p)
			p.agree("")
		})
	}
}

// A procedure is a situation with three members and Prometheus. The embedded engine shows which alerts fire
// after their waiting time, and the server which are active in real time.
type procedure struct {
	situation
	cluster *harness.Cluster
	engine  *prometheus
	server  *prometheusServer
}

// start starts n nsqds that Prometheus scrapes, each with a consumer unless handle is nil.
func (p *procedure) start(n int, handle nsq.HandlerFunc, flags ...string) (all []*harness.NSQD) {
	for range n { // all start first, because a primary is not ready without a replica
		all = append(all, harness.StartNSQDWith(p.t, "ours", flags, harness.TCPAddrs(p.cluster.Nodes)...))
	}
	for _, d := range all {
		d.CreateQueues("orders/c")
		awaitRegistration(p.t, d)
		if handle != nil {
			p.consume(d, handle)
		}
		p.engine.addTargets("nsqd-eu", d.HTTP)
	}
	return all
}

// schedule leaves messages on d that are no problem while it runs.
func (p *procedure) schedule(d *harness.NSQD) {
	for range 5 {
		harness.MustSend(p.t, "POST", d.HTTP, "/pub?topic=orders&defer=3000000", "x")
	}
	p.agree("")
}

// agree waits until both tools report only the problem, given as "severity kind" or "" for none, and until
// exactly one alert of that severity is active. The alert has the same kind, unless alertKind names another.
func (p *procedure) agree(problem string, alertKind ...string) {
	p.t.Helper()
	var want []string
	if problem != "" {
		want = []string{problem}
	}
	p.expect("", want...)
	for _, kind := range alertKind {
		want = []string{strings.Fields(problem)[0] + " " + kind}
	}
	await := func(who string, active func() ([]firing, error)) {
		p.t.Helper()
		harness.Eventually(p.t, time.Minute, fmt.Sprintf("%s reports %q", who, want), func() error {
			alerts, err := active()
			var got []string
			for _, a := range alerts {
				if a.severity != "note" {
					got = append(got, a.severity+" "+a.problem)
				}
			}
			if err != nil || !slices.Equal(got, want) {
				time.Sleep(time.Second)
				return errors.Join(err, fmt.Errorf("the alerts are %q", alerts))
			}
			return nil
		})
	}
	await("the embedded Prometheus", func() ([]firing, error) { return p.engine.pass(6 * time.Minute), nil })
	if p.server != nil {
		p.server.discover(p.engine.targets)
		scraped := time.Now()
		await("the Prometheus server", func() ([]firing, error) { return p.server.alerts(scraped, "pending", "firing") })
	}
}

func scaleDown(p *procedure) {
	all := p.start(3, succeed)
	p.schedule(all[1])
	p.nsqctl("nsqd drain --yes " + all[0].HTTP)
	all[0].WantExit(0)
	p.agree("")
	delete(p.engine.targets, all[0].HTTP)

	harness.MustSend(p.t, "PUT", all[1].HTTP, "/config/drain", "true") // it leaves the deferred messages
	all[1].WantExit(0)
	delete(p.engine.targets, all[1].HTTP)
	p.agree("down nsqd-gone")
	p.nsqctl("silence nsqd " + all[1].HTTP + " --for=0")
}

func handOver(p *procedure) {
	d := p.start(3, succeed, "--copies=2")[0]
	p.schedule(d)
	p.nsqctl("nsqd drain --hand-over --yes " + d.HTTP)
	d.WantExit(0)
	p.agree("")
	delete(p.engine.targets, d.HTTP)
}

func failover(p *procedure) {
	d := p.start(3, succeed, "--copies=2", "--takeover-after=0")[0]
	p.schedule(d)
	d.Kill()
	p.agree("down nsqd-gone", "copies-left")
	p.nsqctl("nsqd failover --yes " + d.HTTP)
	p.agree("")
	delete(p.engine.targets, d.HTTP)
}

func frozenNSQD(p *procedure) {
	d := p.start(2, succeed, "--copies=2", harness.ReplicaOptional, "--takeover-after=1s")[0]
	p.schedule(d)
	d.MustSignal(syscall.SIGSTOP)
	p.engine.frozen = d.HTTP
	p.expect("Its messages have failed over", "degraded nsqd-gone") // the replica cannot know that it had all
	p.agree("degraded nsqd-gone", "nsqd-silent")
	d.MustSignal(syscall.SIGCONT)
	p.engine.frozen = ""
}

// The nsqds return at new addresses, as pods do.
func rollingRestart(p *procedure) {
	all := p.start(2, nil, "--copies=2", harness.ReplicaOptional)
	p.schedule(all[0])
	for _, n := range p.cluster.Nodes {
		n.Restart()
		p.cluster.WaitReady(p.cluster.Nodes...)
	}
	for _, d := range all {
		delete(p.engine.targets, d.HTTP)
		d.HTTP = harness.FreeAddr(p.t)
		d.Restart("--http-address=" + d.HTTP)
		awaitRegistration(p.t, d)
		p.engine.addTargets("nsqd-eu", d.HTTP)
	}
}

func redriveAfterRepair(p *procedure) {
	setPolicy(p.t, p.lookupd.HTTP, `{"topic":"orders","max_attempts":3,"dead_letter_topic":"dead"}`)
	var repaired atomic.Bool
	all := p.start(2, func(*nsq.Message) error {
		if repaired.Load() {
			return nil
		}
		return errors.New("the handler fails")
	})
	p.agree("")
	for _, d := range all {
		p.preload(d, 20)
	}
	found := p.expect("are failing, and its messages move to topic dead. 40 messages dead-lettered", "degraded high-loss")
	p.run(found[0].command)
	p.agree("degraded high-loss")
	repaired.Store(true)
	p.nsqctl("redrive dead --yes")
}

func raiseMaxInFlight(p *procedure) {
	setPolicy(p.t, p.lookupd.HTTP, `{"topic":"orders","delay_limit":"10s"}`)
	consumer := harness.Consumer(p.t, "orders", succeed)
	for _, d := range p.start(3, nil) {
		if err := consumer.ConnectToNSQD(d.TCP); err != nil {
			p.t.Fatal(err)
		}
		p.traffic(d, time.Second, "x")
	}
	p.expect("Raise the max-in-flight", "degraded not-ready")
	p.agree("degraded not-ready")
	consumer.ChangeMaxInFlight(3)
}
