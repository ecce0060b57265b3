//go:build long

package ops

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// TestSituations brings real processes into each situation. A single nsqctl status, a running nsqadmin
// and a newly started nsqadmin must then report exactly the expected problems.
func TestSituations(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	for name, play := range map[string]func(*situation){
		"all nsqds killed":                  allKilled,
		"one nsqd killed":                   oneKilled,
		"nsqd crash loop":                   nsqdCrashLoop,
		"scale-in":                          scaleIn,
		"drain leaves a deferred message":   drainLeavesDeferred,
		"replication/replica stopped":       replicaStopped,
		"replication/incomplete failover":   incompleteFailover,
		"replication/complete failover":     completeFailover,
		"replication/manual failover":       manualFailover,
		"replication/only an upstream peer": upstreamPeer,
		"all nsqds draining":                allDraining,
		"replication/replacement lost":      replacementLost,
		"stuck consumer":                    stuckConsumer,
		"bad deployment":                    badDeployment,
		"consumer hangs":                    consumerHangs,
		"consumer crash loop":               consumerCrashLoop,
		"poison":                            poison,
		"slow growth":                       func(s *situation) { growth(s, 0, time.Second, 1333*time.Millisecond) },
		"deep growth":                       func(s *situation) { growth(s, 42000, 33*time.Millisecond, 100*time.Millisecond) },
		"backlog drains after a restart":    drainsAfterRestart,
		"abandoned channel fills the disk":  abandonedChannel,
		"batch consumer":                    batchConsumer,
		"publishes and AUTH refused":        refused,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := harness.StartSubject(t, "ours", harness.Reachable)
			play(&situation{t: t, lookupd: l, admin: harness.StartNSQRaftAdmin(t, l.HTTP)})
		})
	}
}

// situationLimit exceeds the longest time that a rule needs, which is that for slow growth.
const situationLimit = 4 * time.Minute

// A situation is a deployment with one nsqlookupd and one nsqadmin.
type situation struct {
	t       *testing.T
	lookupd *harness.Subject
	admin   string // HTTP address
}

func (s *situation) nsqd(flags ...string) *harness.NSQD {
	return harness.StartNSQDWith(s.t, "ours", flags, s.lookupd.TCP)
}

// A finding is an open problem that is worse than a note.
type finding struct{ severity, kind, text, command string }

// status returns the findings of nsqctl status, and checks its exit code.
func (s *situation) status() (found []finding) {
	code, stdout, stderr := harness.NSQCtl(s.t, []string{s.lookupd.HTTP}, "status", "-o", "json")
	var report struct {
		Problems []struct{ Severity, Kind, Text, Hint, Command string }
	}
	if err := json.Unmarshal([]byte(stdout), &report); err != nil {
		s.t.Fatalf("nsqctl status: %v\n%s%s", err, stdout, stderr)
	}
	for _, p := range report.Problems {
		if p.Severity != "note" {
			found = append(found, finding{p.Severity, p.Kind, p.Text + " " + p.Hint, p.Command})
		}
	}
	if code != min(len(found), 1) {
		s.t.Fatalf("nsqctl status exits with %d for %v", code, found)
	}
	return found
}

// overview returns the findings of the nsqadmin at address.
func overview(address string) (found []finding, err error) {
	var o struct {
		Verdict struct {
			Level    string
			Problems []struct {
				Level, Kind, Text, Why, Do, Command string
				Known                               bool
			}
		}
	}
	if err := harness.Get(address, "/api/overview", &o); err != nil {
		return nil, err
	}
	for _, p := range o.Verdict.Problems {
		if severity := map[string]string{"warn": "degraded", "bad": "down"}[p.Level]; severity != "" && !p.Known {
			found = append(found, finding{severity, p.Kind, p.Text + " " + p.Why + " " + p.Do, p.Command})
		}
	}
	if o.Verdict.Level == "ok" != (found == nil) {
		return nil, fmt.Errorf("the banner is %s with %v", o.Verdict.Level, found)
	}
	return found, nil
}

// matches returns an error unless found has exactly the problems in want, each as "severity kind" and in
// any number, and mentions text.
func matches(found []finding, text string, want []string) error {
	var got []string
	for _, f := range found {
		got = append(got, f.severity+" "+f.kind)
	}
	slices.Sort(got)
	if !slices.Equal(slices.Compact(got), slices.Sorted(slices.Values(want))) || !strings.Contains(fmt.Sprint(found), text) {
		return fmt.Errorf("found %v", found)
	}
	return nil
}

// expect waits until all three observers report the problems in want and mention text. It returns the
// findings of nsqctl.
func (s *situation) expect(text string, want ...string) (found []finding) {
	s.t.Helper()
	await := func(who string, within time.Duration, observe func() ([]finding, error)) {
		s.t.Helper()
		harness.Eventually(s.t, within, fmt.Sprintf("%s reports %q with %q", who, want, text), func() error {
			found, err := observe()
			if err = errors.Join(err, matches(found, text, want)); err != nil {
				time.Sleep(500 * time.Millisecond)
			}
			return err
		})
	}
	await("the running nsqadmin", situationLimit, func() ([]finding, error) { return overview(s.admin) })
	await("nsqctl", harness.AdviceLimit, func() ([]finding, error) { found = s.status(); return found, nil })
	address := harness.FreeAddr(s.t)
	fresh := harness.NewProcess(s.t, "new-nsqadmin", harness.NSQRaftBin("nsqadmin"), "--lookupd-http-address="+s.lookupd.HTTP, "--http-address="+address)
	fresh.MustStart()
	harness.AwaitPing(s.t, fresh, address)
	await("a new nsqadmin", harness.PropagationTimeout, func() ([]finding, error) { return overview(address) })
	fresh.MustStop()
	return found
}

// holds checks for the given time that both tools keep reporting exactly the problems in want.
func (s *situation) holds(d time.Duration, want ...string) {
	s.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		found, err := overview(s.admin)
		if err := errors.Join(err, matches(found, "", want), matches(s.status(), "", want)); err != nil {
			s.t.Fatalf("want %q throughout: %v", want, err)
		}
	}
}

// alerts checks that the Prometheus alerts for d report exactly the problems in want.
func (s *situation) alerts(d *harness.NSQD, want ...string) {
	s.t.Helper()
	p := newPrometheus(s.t)
	p.addTargets("nsqd", d.HTTP)
	var found []finding
	for _, a := range p.pass(4 * time.Minute) {
		found = append(found, finding{severity: a.severity, kind: a.problem})
	}
	if err := matches(found, "", want); err != nil {
		s.t.Errorf("the alerts should report %q: %v", want, err)
	}
}

// run runs a suggested command as a shell would, and returns its output.
func (s *situation) run(command string) string {
	s.t.Helper()
	cmd := exec.Command("sh", "-c", command)
	cmd.Env = []string{"PATH=" + filepath.Dir(harness.NSQRaftBin("nsqctl")) + ":" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return string(out)
}

func (s *situation) nsqctl(args string) {
	s.t.Helper()
	s.run("nsqctl " + args + " --lookupd-http-address=" + s.lookupd.HTTP)
}

// every calls f at the given interval until the test ends.
func (s *situation) every(interval time.Duration, f func()) {
	var wg sync.WaitGroup
	s.t.Cleanup(wg.Wait)
	wg.Go(func() {
		for tick := time.Tick(interval); ; {
			select {
			case <-tick:
				f()
			case <-s.t.Context().Done():
				return
			}
		}
	})
}

// traffic publishes body to the topic orders at the given interval. Failures show in the verdict.
func (s *situation) traffic(d *harness.NSQD, interval time.Duration, body string) {
	s.every(interval, func() { harness.Request("POST", d.HTTP, "/pub?topic=orders", body) })
}

func (s *situation) preload(d *harness.NSQD, n int) {
	d.CreateTopic("orders")
	d.CreateChannel("orders", "c")
	harness.MustSend(s.t, "POST", d.HTTP, "/mpub?topic=orders", strings.Repeat("x\n", n))
}

// consume connects a consumer of orders/c to d.
func (s *situation) consume(d *harness.NSQD, handle nsq.HandlerFunc, settings ...string) *nsq.Consumer {
	c := harness.Consumer(s.t, "orders", handle, settings...)
	if err := c.ConnectToNSQD(d.TCP); err != nil {
		s.t.Fatal(err)
	}
	return c
}

func succeed(*nsq.Message) error { return nil }

// served starts n nsqds whose consumers have finished all messages.
func (s *situation) served(n int) (all []*harness.NSQD) {
	for range n {
		d := s.nsqd()
		s.consume(d, succeed)
		s.preload(d, 10)
		harness.AwaitDrained(s.t, d, "orders", "c")
		all = append(all, d)
	}
	s.holds(3 * time.Second)
	return all
}

func allKilled(s *situation) {
	for _, d := range s.served(3) {
		d.Kill()
	}
	s.expect("No nsqd responds.", "down no-nsqd", "degraded nsqd-gone")
}

func oneKilled(s *situation) {
	d := s.served(3)[0]
	d.Kill()
	s.expect(d.HTTP+" disconnected unexpectedly", "degraded nsqd-gone")
	s.nsqctl("silence nsqd " + d.HTTP + " --for=0")
	s.expect("")
}

func nsqdCrashLoop(s *situation) {
	d := s.served(1)[0]
	for range 7 {
		d.Kill()
		d.MustStart()
		harness.AwaitPing(s.t, d.Process, d.HTTP)
	}
	s.expect("It restarted 7 times", "degraded nsqd-crashes")
	s.alerts(d, "degraded nsqd-crashes")
}

func scaleIn(s *situation) {
	all := s.served(3)
	harness.MustSend(s.t, "PUT", all[0].HTTP, "/config/drain", "true")
	all[0].WantExit(0)
	all[1].MustStop()
	s.expect("")
	s.holds(10 * time.Second)
	all[2].MustStop()
	s.expect("no nsqd is registered", "down no-nsqd")
}

func drainLeavesDeferred(s *situation) {
	d := s.served(2)[0]
	harness.MustSend(s.t, "POST", d.HTTP, "/pub?topic=orders&defer=3000000", "x")
	s.holds(3 * time.Second)
	harness.MustSend(s.t, "PUT", d.HTTP, "/config/drain", "true")
	d.WantExit(0)
	s.expect("1 message (as last reported)", "down nsqd-gone")
	s.nsqctl("silence nsqd " + d.HTTP)
	s.expect("")

	d.MustStart()
	harness.AwaitPing(s.t, d.Process, d.HTTP)
	list := "nsqctl silence --lookupd-http-address=" + s.lookupd.HTTP
	if out := s.run(list); !strings.Contains(out, "nsqd "+d.HTTP) {
		s.t.Errorf("the silence of a resolved problem is not listed:\n%s", out)
	}
	s.nsqctl("silence delete nsqd " + d.HTTP)
	if out := s.run(list); strings.Contains(out, d.HTTP) {
		s.t.Errorf("the withdrawn silence is still listed:\n%s", out)
	}
}

func allDraining(s *situation) {
	all := []*harness.NSQD{s.nsqd(), s.nsqd()}
	drainSlowly(s.t, all[0])
	s.holds(3 * time.Second)
	drainSlowly(s.t, all[1])
	s.expect("No nsqd accepts publishes.", "down all-draining")
	s.alerts(all[1], "down all-draining")
}

// replicated starts a primary with 100 messages that are replicated, and its replica.
func (s *situation) replicated(flags ...string) (primary, replica *harness.NSQD) {
	primary, replica = s.nsqd(append(flags, "--copies=2", harness.ReplicaOptional)...), s.nsqd()
	s.preload(primary, 100)
	harness.Eventually(s.t, harness.ReadyTimeout, "the replica is in sync", primary.ReportsReplication("Own:{Complete:true"))
	s.expect("100 messages queued", "degraded no-consumer")
	return primary, replica
}

func replicaStopped(s *situation) {
	primary, replica := s.replicated()
	s.consume(primary, succeed)
	replica.MustStop()
	s.expect(primary.HTTP+" has messages that are not replicated", "degraded no-copies")
	replica.MustStart()
	s.expect("")
}

// The failover of an nsqd does not cover a later nsqd at the same address.
func replacementLost(s *situation) {
	primary, replica := s.replicated("--takeover-after=1s")
	primary.Kill()
	s.consume(replica, succeed)
	s.expect("")
	primary.Restart("--copies=1", "--data-path="+s.t.TempDir())
	harness.AwaitPing(s.t, primary.Process, primary.HTTP)
	harness.MustSend(s.t, "POST", primary.HTTP, "/mpub?topic=other", strings.Repeat("x\n", 1000))
	s.expect("1,000 messages are queued", "degraded no-channel")
	if out := s.run("nsqctl status --lookupd-http-address=" + s.lookupd.HTTP + " || true"); !strings.Contains(out, "2 nsqds accept publishes") {
		s.t.Errorf("the replacement is not counted:\n%s", out)
	}
	primary.Kill()
	s.expect("1,000 messages (as last reported)", "down nsqd-gone")
}

func stuckConsumer(s *situation) {
	d := s.nsqd("--msg-timeout=15m")
	s.consume(d, func(*nsq.Message) error { <-s.t.Context().Done(); return nil })
	s.preload(d, 100)
	time.Sleep(2 * time.Minute) // the rule needs five minutes, which exceeds situationLimit
	s.expect("are not finishing any messages", "degraded stuck")
	s.alerts(d, "degraded stuck")
}

func incompleteFailover(s *situation) {
	primary, replica := s.replicated("--takeover-after=1s")
	replica.MustStop()
	s.preload(primary, 900)
	s.expect("1,000 messages queued", "degraded no-consumer", "degraded no-copies")
	s.holds(7*time.Second, "degraded no-consumer", "degraded no-copies") // the primary reports its backlog every 5 s
	primary.Kill()
	replica.MustStart()
	harness.AwaitPing(s.t, replica.Process, replica.HTTP)
	s.consume(replica, succeed)
	s.expect("The replica took over 100 messages. The primary last reported 1,000 messages. Keep the primary's disk", "down nsqd-gone")
}

func completeFailover(s *situation) {
	primary, replica := s.replicated("--takeover-after=1s")
	primary.Kill()
	harness.Eventually(s.t, harness.ReadyTimeout, "the failover", replica.Channel("orders", "c", "taken over", func(c harness.ChannelState) bool { return c.Depth == 100 }))
	s.expect("100 messages queued", "degraded one-copy", "degraded no-consumer") // the replica runs with --copies=1
	s.consume(replica, succeed)
	s.expect("")
	s.awaitEmptyTotals()
}

// awaitEmptyTotals waits until nsqadmin no longer counts the messages of a primary that has failed over.
func (s *situation) awaitEmptyTotals() {
	harness.Eventually(s.t, harness.PropagationTimeout, "the channel is empty in nsqadmin", func() error {
		var c struct{ Depth int }
		if err := harness.Get(s.admin, "/api/topics/orders/c", &c); err != nil || c.Depth == 0 {
			return err
		}
		return fmt.Errorf("depth %d", c.Depth)
	})
}

func manualFailover(s *situation) {
	primary, replica := s.replicated()
	primary.MustStop()
	found := s.expect("no automatic failover, because the primary was stopped gracefully", "down nsqd-gone")
	s.run(found[0].command + " --yes")
	s.consume(replica, succeed)
	s.expect("")
	s.awaitEmptyTotals()
}

func upstreamPeer(s *situation) {
	harness.StartNSQD(s.t, s.lookupd.TCP)
	d := s.nsqd("--copies=2", "--copies-required=2")
	s.consume(d, succeed)
	s.traffic(d, 500*time.Millisecond, "x")
	s.expect("A replica must be another nsqraft nsqd", "down publishes-refused", "degraded no-copies")
	s.nsqd()
	s.expect("")
}

func badDeployment(s *situation) {
	d := s.nsqd()
	var broken atomic.Bool
	s.consume(d, func(m *nsq.Message) error {
		if broken.Load() {
			m.RequeueWithoutBackoff(time.Second)
		}
		return nil
	})
	s.traffic(d, 200*time.Millisecond, "x")
	s.holds(5 * time.Second)
	broken.Store(true)
	found := s.expect("requeued and 0 finished", "degraded consumers-fail")
	s.alerts(d, "degraded consumers-fail")
	if out := s.run(found[0].command); !strings.Contains(out, "consumers fail") {
		s.t.Errorf("%s prints\n%s", found[0].command, out)
	}
	broken.Store(false)
	s.expect("")
}

func consumerHangs(s *situation) {
	d := s.nsqd("--msg-timeout=5s")
	var hung atomic.Bool
	s.consume(d, succeed)
	s.consume(d, func(*nsq.Message) error {
		if hung.Load() {
			<-s.t.Context().Done()
		}
		return nil
	})
	s.traffic(d, 200*time.Millisecond, "x")
	s.holds(5 * time.Second)
	hung.Store(true)
	s.expect("1 of 2 consumers finished nothing", "degraded time-outs")
	s.alerts(d, "degraded time-outs")
	s.holds(15*time.Second, "degraded time-outs")
}

func consumerCrashLoop(s *situation) {
	d := s.nsqd()
	s.preload(d, 100)
	s.every(3*time.Second, func() { crashOnce(d, "orders", time.Second) })
	s.expect("crash loop", "degraded consumers-crash")
	s.alerts(d, "degraded consumers-crash")
	s.holds(20*time.Second, "degraded consumers-crash")
}

func poison(s *situation) {
	d := s.nsqd()
	s.consume(d, func(m *nsq.Message) error {
		if string(m.Body) == "poison" {
			m.RequeueWithoutBackoff(500 * time.Millisecond)
		}
		return nil
	})
	s.traffic(d, 100*time.Millisecond, "x")
	harness.MustSend(s.t, "POST", d.HTTP, "/mpub?topic=orders", "poison\npoison\npoison")
	found := s.expect("has been delivered", "degraded poison")
	s.alerts(d, "degraded poison")
	s.holds(10*time.Second, "degraded poison")
	if out := s.run(found[0].command); !strings.Contains(out, "poison") {
		s.t.Errorf("%s prints\n%s", found[0].command, out)
	}
}

func growth(s *situation, depth int, publishEvery, finishEvery time.Duration) {
	d := s.nsqd()
	setPolicy(s.t, s.lookupd.HTTP, `{"topic":"orders","delay_limit":"20s"}`)
	s.preload(d, depth)
	s.consume(d, func(*nsq.Message) error { time.Sleep(finishEvery); return nil })
	s.traffic(d, publishEvery, "x")
	s.expect("growing by", "degraded grows")
	s.alerts(d, "degraded grows")
	s.holds(20*time.Second, "degraded grows")
}

func drainsAfterRestart(s *situation) {
	d := s.nsqd()
	s.preload(d, 30000)
	d.Restart()
	harness.AwaitPing(s.t, d.Process, d.HTTP)
	var n atomic.Int64
	s.consume(d, func(m *nsq.Message) error {
		time.Sleep(20 * time.Millisecond)
		if n.Add(1)%100 == 0 && m.Attempts == 1 {
			m.RequeueWithoutBackoff(0)
		}
		return nil
	})
	s.expect("")
	s.holds(70 * time.Second)
	s.alerts(d)
}

func abandonedChannel(s *situation) {
	disk := harness.NewTmpfs(s.t, "120m")
	d := s.nsqd("--mem-queue-size=0", "--data-path="+disk.Dir)
	s.preload(d, 5000)
	d.CreateTopic("images")
	d.CreateChannel("images", "abandoned")
	for range 30 {
		d.Publish("images", strings.Repeat("x", 1_000_000))
	}
	found := s.expect("Its largest queue is channel images/abandoned, with 29 MiB", "down little-disk", "degraded no-consumer")
	if !strings.Contains(found[1].text, "images / abandoned") {
		s.t.Errorf("the largest channel is not the first: %v", found)
	}
}

func batchConsumer(s *situation) {
	d := s.nsqd()
	batch := s.consume(d, succeed)
	s.preload(d, 10)
	harness.AwaitDrained(s.t, d, "orders", "c")
	batch.Stop()
	<-batch.StopChan
	s.preload(d, 2000)
	s.expect("If they run on a schedule", "degraded no-consumer")
	s.nsqctl("silence orders / c --for=0 --max-messages=5000")
	s.expect("")
	s.preload(d, 4000) // a run was missed
	s.expect("6,000 messages queued", "degraded no-consumer")
	s.consume(d, func(*nsq.Message) error { time.Sleep(5 * time.Millisecond); return nil })
	s.expect("")
	s.holds(20 * time.Second)
}

func refused(s *situation) {
	d := s.nsqd("--max-msg-size=10")
	s.traffic(d, 200*time.Millisecond, strings.Repeat("x", 11))
	s.expect("because a message or batch was too large", "down publishes-refused")
	s.alerts(d, "down publishes-refused")

	auth := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }))
	s.t.Cleanup(auth.Close)
	secured := s.nsqd("--auth-http-address=" + auth.Listener.Addr().String())
	s.every(500*time.Millisecond, func() { authenticate(secured) })
	s.expect("the auth server rejected the secret or did not respond", "down publishes-refused", "degraded auth-fails")
	s.alerts(secured, "degraded auth-fails")
}
