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

// TestAlerts brings real processes into trouble that an alert of deploy/watching is for, and
// wants to hear that one and no other; and none once all is well again.
func TestAlerts(t *testing.T) {
	harness.SkipWithoutOurs(t)
	t.Parallel()
	var heard sync.Map
	heard.Store("NSQChannelStuck", true) // it needs five real minutes, so TestSituations raises it
	var done atomic.Int32
	stories := map[string]func(*drill){
		"members":      alertsOnMembers,
		"links":        alertsOnLinks,
		"nsqds":        alertsOnNSQDs,
		"consumers":    alertsOnConsumers,
		"drains":       alertsOnDrains,
		"growth":       alertsOnGrowth,
		"clients":      alertsOnClients,
		"certificates": alertsOnCertificates,
		"policies":     alertsOnPolicies,
		"disks":        alertsOnDisks,
	}
	for name, play := range stories {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			play(&drill{prometheus: newPrometheus(t), heard: &heard})
			done.Add(1)
		})
	}
	rules := newPrometheus(t).rules
	t.Cleanup(func() { // when the stories, which run in parallel, have ended
		for _, rule := range rules {
			if _, ok := heard.Load(rule.Alert); !ok && int(done.Load()) == len(stories) {
				t.Errorf("nothing has raised %s", rule.Alert)
			}
		}
	})
}

// A drill hears what Prometheus says about some processes.
type drill struct {
	*prometheus
	heard *sync.Map
}

// alertLimit exceeds the real time that nsqd needs to measure a growing backlog.
const alertLimit = 2 * time.Minute

// hears waits until exactly those alerts fire after so much time, and nothing else.
func (d *drill) hears(after time.Duration, alerts ...string) []firing {
	d.t.Helper()
	var fire []firing
	want := strings.Join(alerts, " ")
	harness.Eventually(d.t, alertLimit, fmt.Sprintf("alerts: %q", want), func() error {
		fire = d.pass(after)
		if got := alertNames(fire); got != want {
			time.Sleep(200 * time.Millisecond) // nsqd measures in real time
			return fmt.Errorf("%q fire", fire)
		}
		return nil
	})
	for _, a := range alerts {
		d.heard.Store(a, true)
	}
	return fire
}

// quiet waits until no alert fires any more.
func (d *drill) quiet() {
	d.t.Helper()
	d.hears(10 * time.Minute)
}

func alertsOnMembers(d *drill) {
	c := harness.StartMemoryCluster(d.t)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	d.watch("nsqlookupd", harness.HTTPAddrs(c.Nodes)...)
	d.quiet()

	n3.Kill()
	down := d.hears(2*time.Minute, "NSQLookupdDown")
	if want := "Start " + n3.HTTP + " again. "; !strings.HasPrefix(down[0].description, want) {
		d.t.Errorf("it advises %q, want %q", down[0].description, want)
	}
	delete(d.targets, n3.HTTP)
	d.hears(2*time.Minute, "NSQNoneMayFail")
	d.watch("nsqlookupd", n3.HTTP)
	n2.Kill()
	lost := d.hears(2*time.Minute, "NSQMajorityLost")
	if both, _, ok := strings.Cut(lost[0].description, " again. If their disks are lost, "); !ok || !strings.Contains(both, n2.HTTP) || !strings.Contains(both, n3.HTTP) {
		d.t.Errorf("it advises %q", lost[0].description)
	}
	n1.Kill()
	d.hears(2*time.Minute, "NSQNoLookupd")
	clear(d.targets) // as service discovery does
	d.hears(time.Hour, "NSQNoLookupd")
	d.watch("nsqlookupd", harness.HTTPAddrs(c.Nodes)...)

	// Members that do not believe each other.
	for _, n := range c.Nodes {
		cert, key := harness.Certificate(d.t)
		n.Args = n.With("--raft-tls-cert="+cert, "--raft-tls-key="+key, "--raft-tls-ca="+cert)
		n.MustStart()
	}
	d.hears(2*time.Minute, "NSQNoLeader")
	for _, n := range c.Nodes {
		n.Restart("--raft-tls-cert=", "--raft-tls-key=", "--raft-tls-ca=")
	}
	c.WaitReady(c.Nodes...)
	d.quiet()

	for range 2 {
		for _, n := range c.Nodes {
			c.Lead(n)
		}
	}
	d.hears(time.Minute, "NSQElections")
	d.quiet()

	if err := os.RemoveAll(n2.Data); err != nil {
		d.t.Fatal(err)
	}
	d.hears(time.Minute, "NSQLookupdDataPathLost")
	n2.Restart("--data-path=" + filepath.Join(harness.MemoryDir(d.t), "empty"))
	d.quiet()
}

func alertsOnNSQDs(d *drill) {
	l := harness.StartSubject(d.t, "ours", harness.Reachable)
	data := filepath.Join(d.t.TempDir(), "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		d.t.Fatal(err)
	}
	q := harness.StartNSQDWith(d.t, "ours", []string{"--mem-queue-size=0", "--max-connections=2", "--data-path=" + data}, l.TCP)
	d.watch("nsqlookupd", l.HTTP)
	d.watch("nsqd", q.HTTP)
	d.quiet()

	q.Kill()
	d.hears(2*time.Minute, "NSQDSilent", "NSQNoNSQD")
	q.MustStart()
	d.quiet()

	goOn := make(chan struct{})
	worker := harness.Consumer(d.t, "orders", func(*nsq.Message) error { <-goOn; return nil })
	if err := worker.ConnectToNSQD(q.TCP); err != nil {
		d.t.Fatal(err)
	}
	q.Publish("orders", "x")
	harness.Eventually(d.t, harness.SeenTimeout, "it is being worked on", func() error {
		d.scrape()
		if in := d.query(`nsqd_channel_in_flight_messages`); len(in) != 1 || in[0].F != 1 {
			return fmt.Errorf("in flight: %v", in)
		}
		return nil
	})
	d.quiet()
	q.Kill()
	d.hears(2*time.Minute, "NSQDGone", "NSQNoNSQD")
	d.hears(2*time.Hour, "NSQDGone", "NSQNoNSQD") // it is not forgotten
	q.MustStart()
	close(goOn)
	harness.Eventually(d.t, harness.ReadyTimeout, "its consumer is back", q.Channel("orders", "c", "worked off", func(c harness.ChannelState) bool { return c.Clients == 1 && c.Depth+c.InFlight == 0 }))
	d.quiet()

	var conns []net.Conn
	for range 2 {
		conn, err := net.Dial("tcp", q.TCP)
		if err != nil {
			d.t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	d.hears(time.Minute, "NSQDConnectionsFull")
	for _, conn := range conns {
		conn.Close()
	}
	d.quiet()

	if err := os.Rename(data, data+"-away"); err != nil {
		d.t.Fatal(err)
	}
	d.hears(time.Minute, "NSQDIll")
	if err := os.Rename(data+"-away", data); err != nil {
		d.t.Fatal(err)
	}
	d.quiet()

	q.Restart("--lookupd-tcp-address=" + harness.FreeAddr(d.t))
	d.hears(2*time.Minute, "NSQDNotListed")
	q.Restart("--lookupd-tcp-address=" + l.TCP)
	d.quiet()

	q.Restart("--copies=2")
	d.hears(10*time.Minute, "NSQDNoCopies")
	harness.StartNSQDOf(d.t, "ours", l.TCP)
	d.quiet()
}

func alertsOnConsumers(d *drill) {
	l := harness.StartSubject(d.t, "ours", harness.Reachable)
	first := harness.StartNSQDWith(d.t, "ours", []string{"--msg-timeout=100ms"}, l.TCP)
	second := harness.StartNSQDOf(d.t, "ours", l.TCP)
	d.watch("nsqlookupd", l.HTTP)
	d.watch("nsqd", first.HTTP, second.HTTP)
	fine := func(*nsq.Message) error { return nil }
	connect := func(c *nsq.Consumer) {
		d.t.Helper()
		if err := c.ConnectToNSQD(first.TCP); err != nil {
			d.t.Fatal(err)
		}
	}

	first.Publish("orders", "x")
	d.hears(4*time.Minute, "NSQTopicWithoutChannel")
	first.CreateChannel("orders", "c")
	d.hears(4*time.Minute, "NSQChannelWithoutConsumer")
	orders := harness.Consumer(d.t, "orders", fine, "max_in_flight=2") // one for each nsqd
	connect(orders)
	d.quiet()
	second.CreateTopic("orders")
	second.CreateChannel("orders", "c")
	second.Publish("orders", "x")
	d.hears(4*time.Minute, "NSQConsumersElsewhere")
	if err := orders.ConnectToNSQD(second.TCP); err != nil {
		d.t.Fatal(err)
	}
	d.quiet()

	// What consumers do takes time, also while that of Prometheus flies.
	d.meanwhile = func() { time.Sleep(20 * time.Millisecond) }
	failing := harness.Consumer(d.t, "failing", func(*nsq.Message) error { return errors.New("out of order") })
	connect(failing)
	first.Publish("failing", "x")
	d.hears(5*time.Minute, "NSQConsumersFail")
	failing.Stop()
	<-failing.StopChan
	connect(harness.Consumer(d.t, "failing", fine))
	d.quiet()

	slow := harness.Consumer(d.t, "late", func(*nsq.Message) error { <-d.t.Context().Done(); return nil }, "max_in_flight=100")
	connect(slow)
	harness.MustSend(d.t, "POST", first.HTTP, "/mpub?topic=late", strings.Repeat("x\n", 100))
	d.hears(5*time.Minute, "NSQTimeouts")
	slow.Stop()
	connect(harness.Consumer(d.t, "late", fine))
	d.quiet()

	idle := harness.Consumer(d.t, "idle", fine)
	idle.ChangeMaxInFlight(0)
	connect(idle)
	first.Publish("idle", "x")
	d.hears(5*time.Minute, "NSQConsumersTakeNothing")
	idle.ChangeMaxInFlight(1)
	d.quiet()

	d.meanwhile = nil

	harness.MustSend(d.t, "POST", first.HTTP, "/topic/pause?topic=orders", "")
	harness.MustSend(d.t, "POST", first.HTTP, "/channel/pause?topic=idle&channel=c", "")
	first.Publish("orders", "x")
	first.Publish("idle", "x")
	if fire := d.pass(50 * time.Minute); len(fire) > 0 {
		d.t.Errorf("after a pause of 50 minutes: %q", fire)
	}
	d.hears(15*time.Minute, "NSQChannelPaused", "NSQTopicPaused")
	harness.MustSend(d.t, "POST", first.HTTP, "/topic/unpause?topic=orders", "")
	harness.MustSend(d.t, "POST", first.HTTP, "/channel/unpause?topic=idle&channel=c", "")
	d.quiet()
}

func alertsOnDrains(d *drill) {
	first, second := harness.StartNSQDOf(d.t, "ours"), harness.StartNSQDOf(d.t, "ours")
	d.watch("nsqd", first.HTTP)
	d.watch("nsqd", second.HTTP)
	drainSlowly(d.t, first)
	d.hears(2 * time.Minute)
	drainSlowly(d.t, second)
	d.hears(2*time.Minute, "NSQAllDraining")
}

func alertsOnGrowth(d *drill) {
	q := harness.StartNSQDOf(d.t, "ours")
	d.watch("nsqd", q.HTTP)
	slow := harness.Consumer(d.t, "growing", func(*nsq.Message) error { time.Sleep(time.Second); return nil })
	if err := slow.ConnectToNSQD(q.TCP); err != nil {
		d.t.Fatal(err)
	}
	d.meanwhile = func() { harness.MustSend(d.t, "POST", q.HTTP, "/mpub?topic=growing", strings.Repeat("x\n", 20)) }
	d.hears(time.Minute, "NSQChannelGrows")
	d.meanwhile = nil

	q.Kill()
	clear(d.targets) // as service discovery does
	d.hears(time.Hour, "NSQDGone", "NSQNoNSQD")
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

func alertsOnClients(d *drill) {
	// Each case gets its own nsqd, because its alert ends only after a minute of real time.
	start := func(flags ...string) *harness.NSQD {
		q := harness.StartNSQDWith(d.t, "ours", flags)
		clear(d.targets)
		clear(d.series)
		d.watch("nsqd", q.HTTP)
		return q
	}
	q := start("--max-msg-size=1")
	for range 5 {
		harness.Request("POST", q.HTTP, "/pub?topic=t", "too large")
	}
	d.hears(time.Minute, "NSQDRefusesAllPublishes")
	q.Publish("t", "x")
	d.hears(time.Minute, "NSQDRefusesPublishes")

	q = start("--auth-http-address=" + harness.FreeAddr(d.t))
	for range 5 {
		authenticate(q)
	}
	d.hears(time.Minute, "NSQDAuthFails")

	q = start()
	harness.MustSend(d.t, "POST", q.HTTP, "/mpub?topic=t", "1\n2\n3\n4")
	for range 3 {
		crashOnce(q, "t", 0)
	}
	d.hears(5*time.Minute, "NSQConsumersCrash")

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
	d.meanwhile = func() { q.Publish("t", "x") }
	d.hears(time.Minute, "NSQPoisonMessages")
	d.meanwhile = nil

	q = start()
	for range 3 {
		q.Kill()
		q.MustStart()
		harness.AwaitPing(d.t, q.Process, q.HTTP)
	}
	d.hears(time.Minute, "NSQDCrashLoop")
}

func alertsOnCertificates(d *drill) {
	cert, key := harness.Certificate(d.t)
	secure := []string{"--tls-cert=" + cert, "--tls-key=" + key}
	l := harness.StartSubject(d.t, "ours", append(secure, harness.Reachable)...)
	q := harness.StartNSQDWith(d.t, "ours", append(secure, "--https-address="+harness.FreeAddr(d.t)), l.TCP)
	d.watch("nsqlookupd", l.HTTP)
	d.watch("nsqd", q.HTTP)
	d.quiet()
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
			d.quiet()
		} else {
			d.hears(time.Minute, tt.alert, tt.alert) // of both
		}
	}
}

func alertsOnDisks(d *drill) {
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
	d.watch("nsqlookupd", harness.HTTPAddrs(c.Nodes)...)
	d.watch("nsqd", q.HTTP)
	d.quiet()

	c.Lead(c.Nodes[0])
	topics := 0
	write := func() {
		topics++
		harness.MustSend(d.t, "POST", c.Nodes[0].HTTP, fmt.Sprint("/topic/create?topic=t", topics), "")
	}
	d.meanwhile = func() {
		thaw := slow.Freeze()
		write()
		time.Sleep(time.Second)
		thaw()
	}
	d.hears(time.Minute, "NSQLookupdSlowDisk")
	d.meanwhile = nil
	d.quiet()
	thaw := slow.Freeze()
	write()
	d.hears(2*time.Minute, "NSQNoneMayFail")
	thaw()
	d.quiet()

	disks["n2"].Resize("64m")
	d.hears(time.Minute, "NSQLookupdDiskNearlyFull")
	disks["n2"].Resize("4g")
	disk.Resize("500m")
	d.hears(time.Minute, "NSQDDiskNearlyFull")
	disk.Resize("50m")
	d.hears(time.Minute, "NSQDDiskFull")
	disk.Resize("1400m")
	d.quiet()

	// In a topic that is paused messages may wait.
	q.CreateTopic("orders")
	harness.MustSend(d.t, "POST", q.HTTP, "/topic/pause?topic=orders", "")
	d.quiet()
	d.meanwhile = func() {
		time.Sleep(50 * time.Millisecond) // nsqd looks at its disk once a second
		for range 3 {
			q.Publish("orders", strings.Repeat("x", 1_000_000))
		}
	}
	d.hears(35*time.Minute, "NSQDDiskFills")
	d.meanwhile = nil
	harness.MustSend(d.t, "POST", q.HTTP, "/topic/delete?topic=orders", "")
	d.quiet()
}
