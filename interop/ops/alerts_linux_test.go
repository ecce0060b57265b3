package ops

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// TestAlerts causes the problem of each alert in deploy/watching in real processes. Exactly that
// alert must fire, and none may fire once the problem is resolved.
func TestAlerts(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	var raised sync.Map
	raised.Store("NSQChannelStuck", true) // it needs five real minutes, so TestSituations raises it
	var done atomic.Int32
	scenarios := map[string]func(*alertTest){
		"members":      alertsOnMembers,
		"links":        alertsOnLinks,
		"divergence":   alertsOnDivergence,
		"nsqds":        alertsOnNSQDs,
		"consumers":    alertsOnConsumers,
		"drains":       alertsOnDrains,
		"libraries":    alertsOnLibraries,
		"open files":   alertsOnOpenFiles,
		"growth":       alertsOnGrowth,
		"clients":      alertsOnClients,
		"certificates": alertsOnCertificates,
		"credentials":  alertsOnCredentials,
		"damage":       alertsOnDamage,
		"reloads":      alertsOnReloads,
		"policies":     alertsOnPolicies,
		"outcomes":     alertsOnOutcomes,
		"size limits":  alertsOnSizeLimits,
		"copies":       alertsOnCopies,
		"hung disk":    alertsOnHungDisk,
		"no replica":   alertsOnMissingReplica,
		"one full":     alertsOnStuckPublisher,
		"hung primary": alertsOnHungPrimary,
		"reboot":       alertsOnReboot,
		"disks":        alertsOnDisks,

		"replaced after a complete failover":    alertsOnReplacementAfterCompleteFailover,
		"replaced after an incomplete failover": alertsOnReplacementAfterIncompleteFailover,
		"replaced after the loss of two hosts":  alertsOnTwoLostHosts,
		"replaced with a restored replica":      alertsOnReplicaWithoutItsCopy,
	}
	for name, run := range scenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(&alertTest{prometheus: newPrometheus(t), raised: &raised})
			done.Add(1)
		})
	}
	rules := newPrometheus(t).rules
	t.Cleanup(func() { // runs after the parallel scenarios
		for _, rule := range rules {
			if _, ok := raised.Load(rule.Alert); !ok && int(done.Load()) == len(scenarios) {
				t.Errorf("no scenario raises the alert %s", rule.Alert)
			}
		}
	})
}

// An alertTest checks the alerts that Prometheus raises for a set of processes.
type alertTest struct {
	*prometheus
	raised *sync.Map
}

// alertLimit exceeds the real time that nsqd needs to measure a growing backlog.
const alertLimit = 2 * time.Minute

// awaitAlerts repeatedly advances Prometheus' clock by after, until exactly the given alerts fire.
func (d *alertTest) awaitAlerts(after time.Duration, alerts ...string) []firing {
	d.t.Helper()
	var fire []firing
	want := strings.Join(alerts, " ")
	harness.Eventually(d.t, alertLimit, fmt.Sprintf("alerts: %q", want), func() error {
		fire = d.pass(after)
		if got := alertNames(fire); got != want {
			time.Sleep(200 * time.Millisecond) // nsqd measures in real time
			return fmt.Errorf("the firing alerts are %q", fire)
		}
		return nil
	})
	for _, a := range alerts {
		d.raised.Store(a, true)
	}
	return fire
}

// awaitSeries scrapes until the query has a result.
func (d *alertTest) awaitSeries(query string) {
	d.t.Helper()
	harness.Eventually(d.t, alertLimit, query, func() error {
		d.scrape()
		if len(d.query(query)) == 0 {
			time.Sleep(time.Second / 2) // each scrape advances Prometheus' clock
			return errors.New("the query has no result")
		}
		return nil
	})
}

// awaitNoAlerts waits until no alert fires.
func (d *alertTest) awaitNoAlerts() {
	d.t.Helper()
	d.awaitAlerts(10 * time.Minute)
}

func alertsOnMembers(d *alertTest) {
	c := harness.StartMemoryCluster(d.t)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	d.addTargets("nsqlookupd", harness.HTTPAddrs(c.Nodes)...)
	d.awaitNoAlerts()

	n3.Kill()
	down := d.awaitAlerts(2*time.Minute, "NSQLookupdDown")
	if want := "Start " + n3.HTTP + " again. "; !strings.HasPrefix(down[0].description, want) {
		d.t.Errorf("the description is %q, want the prefix %q", down[0].description, want)
	}
	delete(d.targets, n3.HTTP)
	d.awaitAlerts(2*time.Minute, "NSQNoneMayFail")
	d.addTargets("nsqlookupd", n3.HTTP)
	n2.Kill()
	lost := d.awaitAlerts(2*time.Minute, "NSQMajorityLost")
	if both, _, ok := strings.Cut(lost[0].description, " again. If their disks are lost, "); !ok || !strings.Contains(both, n2.HTTP) || !strings.Contains(both, n3.HTTP) {
		d.t.Errorf("the description is %q, want advice to start both stopped members", lost[0].description)
	}
	n1.Kill()
	d.awaitAlerts(2*time.Minute, "NSQNoLookupd")
	clear(d.targets) // as service discovery does
	d.awaitAlerts(time.Hour, "NSQNoLookupd")
	d.addTargets("nsqlookupd", harness.HTTPAddrs(c.Nodes)...)

	// With different CAs, the members reject each other's certificates.
	for _, n := range c.Nodes {
		cert, key := harness.Certificate(d.t)
		n.Args = n.With("--raft-tls-cert="+cert, "--raft-tls-key="+key, "--raft-tls-ca="+cert)
		n.MustStart()
	}
	d.awaitAlerts(2*time.Minute, "NSQNoLeader")
	for _, n := range c.Nodes {
		n.Restart("--raft-tls-cert=", "--raft-tls-key=", "--raft-tls-ca=")
	}
	c.WaitReady(c.Nodes...)
	d.awaitNoAlerts()

	for range 2 {
		for _, n := range c.Nodes {
			c.Lead(n)
		}
	}
	if fire := d.pass(time.Minute); strings.Contains(alertNames(fire), "NSQElections") {
		d.t.Errorf("leadership transfers raise %q", fire)
	}
	d.awaitNoAlerts()

	if err := os.RemoveAll(n2.Data); err != nil {
		d.t.Fatal(err)
	}
	d.awaitAlerts(time.Minute, "NSQLookupdDataPathLost")
	n2.Restart("--data-path=" + filepath.Join(harness.MemoryDir(d.t), "empty"))
	d.awaitNoAlerts()

	for range 5 {
		c.WaitReady(c.Nodes...)
		c.Lead(n1)
		n1.Kill()
		c.WaitReady(n2, n3)
		n1.MustStart()
	}
	d.awaitAlerts(time.Minute, "NSQElections")
	// The members would keep the count for ten real minutes.
	for _, n := range c.Nodes {
		n.Kill()
	}
	for _, n := range c.Nodes {
		n.MustStart()
	}
	d.awaitNoAlerts()
}

func alertsOnNSQDs(d *alertTest) {
	l := harness.StartSubject(d.t, "ours", harness.Reachable)
	data := filepath.Join(d.t.TempDir(), "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		d.t.Fatal(err)
	}
	q := harness.StartNSQDWith(d.t, "ours", []string{"--mem-queue-size=0", "--max-connections=2", "--data-path=" + data}, l.TCP)
	d.addTargets("nsqlookupd", l.HTTP)
	d.addTargets("nsqd", q.HTTP)
	d.awaitNoAlerts()

	q.Kill()
	d.awaitAlerts(2*time.Minute, "NSQDSilent", "NSQNoNSQD")
	q.MustStart()
	d.awaitNoAlerts()

	release := make(chan struct{})
	worker := harness.Consumer(d.t, "orders", func(*nsq.Message) error { <-release; return nil })
	if err := worker.ConnectToNSQD(q.TCP); err != nil {
		d.t.Fatal(err)
	}
	q.Publish("orders", "x")
	harness.Eventually(d.t, harness.PropagationTimeout, "the message is in flight", func() error {
		d.scrape()
		if in := d.query(`nsqd_channel_in_flight_messages`); len(in) != 1 || in[0].F != 1 {
			return fmt.Errorf("in flight: %v", in)
		}
		return nil
	})
	d.awaitNoAlerts()
	q.Kill()
	d.awaitAlerts(2*time.Minute, "NSQDGone", "NSQNoNSQD")
	d.awaitAlerts(2*time.Hour, "NSQDGone", "NSQNoNSQD") // the alert does not expire
	q.MustStart()
	close(release)
	harness.Eventually(d.t, harness.ReadyTimeout, "the consumer has reconnected", q.Channel("orders", "c", "empty with one client", func(c harness.ChannelState) bool { return c.Clients == 1 && c.Depth+c.InFlight == 0 }))
	d.awaitNoAlerts()

	var conns []net.Conn
	for range 2 {
		conn, err := net.Dial("tcp", q.TCP)
		if err != nil {
			d.t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	d.awaitAlerts(time.Minute, "NSQDConnectionsFull")
	for _, conn := range conns {
		conn.Close()
	}
	d.awaitNoAlerts()

	if err := os.Rename(data, data+"-away"); err != nil {
		d.t.Fatal(err)
	}
	d.awaitAlerts(time.Minute, "NSQDIll")
	if err := os.Rename(data+"-away", data); err != nil {
		d.t.Fatal(err)
	}
	d.awaitNoAlerts()

	q.Restart("--lookupd-tcp-address=" + harness.FreeAddr(d.t))
	d.awaitAlerts(2*time.Minute, "NSQDNotListed")
	q.Restart("--lookupd-tcp-address=" + l.TCP)
	d.awaitNoAlerts()

	q.Restart("--copies=2", harness.ReplicaOptional)
	d.awaitAlerts(10*time.Minute, "NSQDNoCopies")
	harness.StartNSQDOf(d.t, "ours", l.TCP)
	d.awaitNoAlerts()
}

func alertsOnConsumers(d *alertTest) {
	l := harness.StartSubject(d.t, "ours", harness.Reachable)
	first := harness.StartNSQDWith(d.t, "ours", []string{"--msg-timeout=100ms"}, l.TCP)
	second := harness.StartNSQDOf(d.t, "ours", l.TCP)
	d.addTargets("nsqlookupd", l.HTTP)
	d.addTargets("nsqd", first.HTTP, second.HTTP)
	finish := func(*nsq.Message) error { return nil }
	connect := func(c *nsq.Consumer) {
		d.t.Helper()
		if err := c.ConnectToNSQD(first.TCP); err != nil {
			d.t.Fatal(err)
		}
	}

	first.Publish("orders", "x")
	d.awaitAlerts(4*time.Minute, "NSQTopicWithoutChannel")
	first.CreateChannel("orders", "c")
	d.awaitAlerts(4*time.Minute, "NSQChannelWithoutConsumer")
	orders := harness.Consumer(d.t, "orders", finish, "max_in_flight=2") // one for each nsqd
	connect(orders)
	d.awaitNoAlerts()
	second.CreateTopic("orders")
	second.CreateChannel("orders", "c")
	second.Publish("orders", "x")
	d.awaitAlerts(4*time.Minute, "NSQConsumersElsewhere")
	if err := orders.ConnectToNSQD(second.TCP); err != nil {
		d.t.Fatal(err)
	}
	d.awaitNoAlerts()

	// The consumers need real time to act, although Prometheus' clock is simulated.
	d.betweenScrapes = func() { time.Sleep(20 * time.Millisecond) }
	failing := harness.Consumer(d.t, "failing", func(*nsq.Message) error { return errors.New("the handler fails") })
	connect(failing)
	first.Publish("failing", "x")
	d.awaitAlerts(5*time.Minute, "NSQConsumersFail")
	failing.Stop()
	<-failing.StopChan
	connect(harness.Consumer(d.t, "failing", finish))
	d.awaitNoAlerts()

	slow := harness.Consumer(d.t, "late", func(*nsq.Message) error { <-d.t.Context().Done(); return nil }, "max_in_flight=100")
	connect(slow)
	harness.MustSend(d.t, "POST", first.HTTP, "/mpub?topic=late", strings.Repeat("x\n", 100))
	d.awaitAlerts(5*time.Minute, "NSQTimeouts")
	slow.Stop()
	connect(harness.Consumer(d.t, "late", finish))
	// With its default attempt limit, go-nsq would discard these messages. New ones show the repair.
	d.betweenScrapes = func() {
		first.Publish("late", "x")
		time.Sleep(20 * time.Millisecond)
	}
	d.awaitNoAlerts()

	idle := harness.Consumer(d.t, "idle", finish)
	idle.ChangeMaxInFlight(0)
	connect(idle)
	first.Publish("idle", "x")
	d.awaitAlerts(5*time.Minute, "NSQConsumersTakeNothing")
	idle.ChangeMaxInFlight(1)
	d.awaitNoAlerts()

	d.betweenScrapes = nil

	harness.MustSend(d.t, "POST", first.HTTP, "/topic/pause?topic=orders", "")
	harness.MustSend(d.t, "POST", first.HTTP, "/channel/pause?topic=idle&channel=c", "")
	first.Publish("orders", "x")
	first.Publish("idle", "x")
	if fire := d.pass(50 * time.Minute); len(fire) > 0 {
		d.t.Errorf("after a pause of 50 minutes, the alerts %q fire; want none", fire)
	}
	d.awaitAlerts(15*time.Minute, "NSQChannelPaused", "NSQTopicPaused")
	harness.MustSend(d.t, "POST", first.HTTP, "/topic/unpause?topic=orders", "")
	harness.MustSend(d.t, "POST", first.HTTP, "/channel/unpause?topic=idle&channel=c", "")
	d.awaitNoAlerts()
}

func alertsOnDrains(d *alertTest) {
	first, second := harness.StartNSQDOf(d.t, "ours"), harness.StartNSQDOf(d.t, "ours")
	d.addTargets("nsqd", first.HTTP)
	d.addTargets("nsqd", second.HTTP)
	drainSlowly(d.t, first)
	d.awaitAlerts(2 * time.Minute)
	drainSlowly(d.t, second)
	d.awaitAlerts(2*time.Minute, "NSQAllDraining")
}

func alertsOnGrowth(d *alertTest) {
	c := harness.StartMemoryCluster(d.t)
	q := harness.StartNSQDWith(d.t, "ours", nil, harness.TCPAddrs(c.Nodes)...)
	d.addTargets("nsqd", q.HTTP)
	setPolicy(d.t, c.Nodes[0].HTTP, `{"topic":"growing","delay_limit":"10s"}`)
	slow := harness.Consumer(d.t, "growing", func(*nsq.Message) error { time.Sleep(time.Second); return nil })
	if err := slow.ConnectToNSQD(q.TCP); err != nil {
		d.t.Fatal(err)
	}
	d.betweenScrapes = func() { harness.MustSend(d.t, "POST", q.HTTP, "/mpub?topic=growing", strings.Repeat("x\n", 20)) }
	d.awaitAlerts(time.Minute, "NSQChannelGrows")
	d.betweenScrapes = nil

	q.Kill()
	clear(d.targets) // as service discovery does
	d.awaitAlerts(time.Hour, "NSQDGone", "NSQNoNSQD")
}

// crashOnce subscribes to the channel c, and disconnects a while after it has received a message.
func crashOnce(d *harness.NSQD, topic string, after time.Duration) {
	c, err := harness.DialV2(d.TCP)
	if err != nil {
		return
	}
	defer c.Close()
	if c.Do("SUB "+topic+" c\nRDY 1\n") == nil {
		c.Next(harness.ReplyTimeout)
		time.Sleep(after)
	}
}

// authenticate sends AUTH on a new connection and ignores the result.
func authenticate(d *harness.NSQD) {
	if c, err := harness.DialV2(d.TCP); err == nil {
		defer c.Close()
		c.Do("AUTH\n\x00\x00\x00\x06secret")
	}
}

func alertsOnClients(d *alertTest) {
	// Each case gets its own nsqd, because its alert ends only after a minute of real time.
	start := func(flags ...string) *harness.NSQD {
		q := harness.StartNSQDWith(d.t, "ours", flags)
		clear(d.targets)
		clear(d.series)
		d.addTargets("nsqd", q.HTTP)
		return q
	}
	q := start("--max-msg-size=1")
	for range 5 {
		harness.Request("POST", q.HTTP, "/pub?topic=t", "too large")
	}
	d.awaitAlerts(time.Minute, "NSQDRefusesAllPublishes")
	q.Publish("t", "x")
	d.awaitAlerts(time.Minute, "NSQDRefusesPublishes")

	q = start("--auth-http-address=" + harness.FreeAddr(d.t))
	for range 5 {
		authenticate(q)
	}
	d.awaitAlerts(time.Minute, "NSQDAuthFails")

	q = start()
	harness.MustSend(d.t, "POST", q.HTTP, "/mpub?topic=t", "1\n2\n3\n4")
	for range 3 {
		crashOnce(q, "t", 0)
	}
	d.awaitAlerts(5*time.Minute, "NSQConsumersCrash")

	q = start()
	poisoned := harness.Consumer(d.t, "t", func(m *nsq.Message) error {
		if string(m.Body) == "poison" {
			m.RequeueWithoutBackoff(10 * time.Millisecond)
		}
		return nil
	})
	if err := poisoned.ConnectToNSQD(q.TCP); err != nil {
		d.t.Fatal(err)
	}
	q.Publish("t", "poison")
	d.betweenScrapes = func() { q.Publish("t", "x") }
	d.awaitAlerts(time.Minute, "NSQPoisonMessages")
	d.betweenScrapes = nil

	q = start()
	for range 3 {
		q.Kill()
		q.MustStart()
		harness.AwaitPing(d.t, q.Process, q.HTTP)
	}
	d.awaitAlerts(time.Minute, "NSQDCrashLoop")
}

func alertsOnCertificates(d *alertTest) {
	cert, key := harness.Certificate(d.t)
	secure := []string{"--tls-cert=" + cert, "--tls-key=" + key}
	l := harness.StartSubject(d.t, "ours", append(secure, harness.Reachable)...)
	q := harness.StartNSQDWith(d.t, "ours", append(secure, "--https-address="+harness.FreeAddr(d.t)), l.TCP)
	d.addTargets("nsqlookupd", l.HTTP)
	d.addTargets("nsqd", q.HTTP)
	d.awaitNoAlerts()
	for _, tt := range []struct {
		left  time.Duration
		alert string
	}{
		{20 * 24 * time.Hour, "NSQCertificateExpiresSoon"},
		{3 * 24 * time.Hour, "NSQCertificateExpires"},
		{-time.Minute, "NSQCertificateExpired"},
		{40 * 24 * time.Hour, ""},
	} {
		next, nextKey := harness.CertificateUntil(d.t, time.Now().Add(tt.left))
		if err := errors.Join(os.Rename(next, cert), os.Rename(nextKey, key)); err != nil {
			d.t.Fatal(err)
		}
		for _, p := range []*harness.Process{l.Process, q.Process} {
			p.MustSignal(syscall.SIGHUP)
		}
		if tt.alert == "" {
			d.awaitNoAlerts()
		} else {
			d.awaitAlerts(time.Minute, tt.alert, tt.alert) // one for each daemon
		}
	}
}

func alertsOnDisks(d *alertTest) {
	disks := make(map[string]*harness.Volume)
	slow := newSlowDisk(d.t)
	c := harness.NewCluster(d.t, func(id string) string {
		if id == "n3" {
			return filepath.Join(slow.Dir, "data")
		}
		disks[id] = harness.NewTmpfs(d.t, "4g")
		return disks[id].Dir
	})
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	disk := harness.NewTmpfs(d.t, "1400m")
	q := harness.StartNSQDWith(d.t, "ours", []string{"--mem-queue-size=0", "--data-path=" + disk.Dir}, harness.TCPAddrs(c.Nodes)...)
	d.addTargets("nsqlookupd", harness.HTTPAddrs(c.Nodes)...)
	d.addTargets("nsqd", q.HTTP)
	d.awaitNoAlerts()

	c.Lead(c.Nodes[0])
	topics := 0
	write := func() {
		topics++
		harness.MustSend(d.t, "POST", c.Nodes[0].HTTP, fmt.Sprint("/topic/create?topic=t", topics), "")
	}
	d.betweenScrapes = func() {
		thaw := slow.Freeze()
		write()
		time.Sleep(time.Second)
		thaw()
	}
	d.awaitAlerts(time.Minute, "NSQLookupdSlowDisk")
	d.betweenScrapes = nil
	d.awaitNoAlerts()
	thaw := slow.Freeze()
	write()
	d.awaitAlerts(2*time.Minute, "NSQNoneMayFail")
	thaw()
	d.awaitNoAlerts()

	disks["n2"].Resize("64m")
	d.awaitAlerts(time.Minute, "NSQLookupdDiskNearlyFull")
	disks["n2"].Resize("4g")
	disk.Resize("500m")
	d.awaitAlerts(time.Minute, "NSQDDiskNearlyFull")
	disk.Resize("50m")
	d.awaitAlerts(time.Minute, "NSQDDiskFull")
	disk.Resize("1400m")
	d.awaitNoAlerts()

	// Pause the topic, so that its backlog raises no other alert.
	q.CreateTopic("orders")
	harness.MustSend(d.t, "POST", q.HTTP, "/topic/pause?topic=orders", "")
	d.awaitNoAlerts()
	d.betweenScrapes = func() {
		time.Sleep(50 * time.Millisecond) // nsqd measures its disk once a second
		for range 3 {
			q.Publish("orders", strings.Repeat("x", 1_000_000))
		}
	}
	d.awaitAlerts(35*time.Minute, "NSQDDiskFills")
	d.betweenScrapes = nil
	harness.MustSend(d.t, "POST", q.HTTP, "/topic/delete?topic=orders", "")
	d.awaitNoAlerts()
}
