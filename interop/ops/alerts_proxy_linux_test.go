package ops

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/testing/shipped"
	"nsqraft/interop/internal/harness"
)

// A proxy sends nothing to an nsqd that is not ready, so no publish is refused.
func alertsOnMissingReplica(d *alertTest) {
	c := harness.StartMemoryCluster(d.t)
	q := harness.StartNSQDWith(d.t, "ours", []string{"--copies=2", "--copies-required=2"}, harness.TCPAddrs(c.Nodes)...)
	d.addTargets("nsqd", q.HTTP)
	d.wantAlertsAndStatus(c.Nodes[0].HTTP, "NSQDNoCopies", "NSQDRefusesAllPublishes")
	harness.StartNSQDOf(d.t, "ours", harness.TCPAddrs(c.Nodes)...)
	d.awaitNoAlerts()
}

// A proxy keeps a publisher's connection on one nsqd, although another has room.
func alertsOnStuckPublisher(d *alertTest) {
	lookupd, nsqds := d.startWithPolicies(2, `{"topic":"t","max_depth":2}`)
	for _, q := range nsqds {
		q.CreateQueues("t/c")
	}
	retry := func() { harness.Request("POST", nsqds[0].HTTP, "/pub?topic=t", "x") }
	d.betweenScrapes = retry
	d.wantAlertsAndStatus(lookupd, "NSQTopicRefusesPublishes")

	d.betweenScrapes = func() {
		retry()
		nsqds[1].Publish("t", "x")
		harness.MustSend(d.t, "POST", nsqds[1].HTTP, "/channel/empty?topic=t&channel=c", "")
	}
	d.wantAlertsAndStatus(lookupd, "NSQQueueFull")
}

// A primary with a hung disk still lists the messages that its replica has taken over.
func alertsOnHungPrimary(d *alertTest) {
	settings, err := shipped.Read(shipped.Production)
	if err != nil {
		d.t.Fatal(err)
	}
	l, disk := harness.StartSubject(d.t, "ours", harness.Reachable), newSlowDisk(d.t)
	var nsqds []*harness.NSQD
	for n, dir := range []string{disk.Dir, harness.MemoryDir(d.t), harness.MemoryDir(d.t)} {
		flags := append(settings.NSQD.Portable(), fmt.Sprint("--failure-domain=host", n), "--data-path="+dir)
		nsqds = append(nsqds, harness.StartNSQDWith(d.t, "ours", flags, l.TCP))
		d.addTargets("nsqd", nsqds[n].HTTP)
	}
	d.awaitSeries("sum(nsqd_copies_complete) == 3")
	nsqds[0].CreateQueues("t/c")
	harness.MustSend(d.t, "POST", nsqds[0].HTTP, "/mpub?topic=t", strings.Repeat("x\n", 50))

	thaw := disk.Freeze()
	defer thaw()
	d.awaitSeries("sum(nsqd_channel_depth_messages) == 100")
	harness.Eventually(d.t, harness.AdviceLimit, "nsqctl reports the failover and 50 messages", func() error {
		_, out, _ := harness.NSQCtl(d.t, []string{l.HTTP}, "status")
		if !strings.Contains(out, "depth 50,") || !strings.Contains(out, "hangs. Its messages have failed over to nsqd") {
			return fmt.Errorf("it prints\n%s", out)
		}
		return nil
	})
	fire := d.awaitAlerts(3*time.Minute, "NSQChannelWithoutConsumer", "NSQDDiskHung")
	if !slices.ContainsFunc(fire, func(a firing) bool { return strings.Contains(a.summary, " 50 messages") }) {
		d.t.Errorf("the alerts are %q, want 50 queued messages", fire)
	}
}
