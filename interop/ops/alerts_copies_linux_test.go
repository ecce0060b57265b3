package ops

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/testing/shipped"
	"nsqraft/interop/internal/harness"
)

func alertsOnCopies(d *alertTest) {
	c := harness.StartMemoryCluster(d.t)
	lookupds := harness.HTTPAddrs(c.Nodes)
	r := startCrampedReplica(d.t, harness.TCPAddrs(c.Nodes)...)
	d.addTargets("nsqd", r.replica.HTTP)
	d.awaitNoAlerts()

	r.primary.MustStop()
	if fire := d.pass(time.Minute); len(fire) > 0 {
		d.t.Errorf("a minute after the primary stopped, the alerts %q fire; want none during a restart", fire)
	}
	d.awaitAlerts(3*time.Minute, "NSQDOrphanedCopy")

	r.blockFailover(d.t, lookupds...)
	channels := slices.Repeat([]string{"NSQChannelWithoutConsumer"}, 4)
	d.awaitAlerts(6*time.Minute, slices.Concat(channels, []string{"NSQDDiskFull", "NSQDFailoverUnfinished"})...)
	r.disk.Resize("4g")
	d.awaitAlerts(6*time.Minute, channels...)
}

// With the production settings, a host that is down within its stop delay raises no alert of the severity down.
// The delay runs in real time, so it does not end while Prometheus' clock advances.
func alertsOnReboot(d *alertTest) {
	settings, err := shipped.Read(shipped.Production)
	if err != nil {
		d.t.Fatal(err)
	}
	// With one member down, a stall of either survivor costs the quorum. The seconds until the next election are
	// minutes on Prometheus' clock, and a failover that is blocked for minutes must page.
	c := harness.StartMemoryCluster(d.t, "--raft-heartbeat-timeout=5s", "--raft-election-timeout=5s", "--raft-leader-lease-timeout=5s")
	d.addTargets("nsqlookupd", harness.HTTPAddrs(c.Nodes)...)
	var nsqds []*harness.NSQD
	for n := range c.Nodes {
		flags := append(settings.NSQD.Portable(), fmt.Sprint("--failure-domain=host", n))
		nsqds = append(nsqds, harness.StartNSQDWith(d.t, "ours", flags, harness.TCPAddrs(c.Nodes)...))
		d.addTargets("nsqd", nsqds[n].HTTP)
	}
	d.awaitSeries("sum(nsqd_copies_complete) == 3")
	nsqds[0].CreateQueues("t/c")
	harness.MustSend(d.t, "POST", nsqds[0].HTTP, "/pub?topic=t&defer=3600000", "x")
	nsqds[0].CreateTopic("backlog")
	harness.MustSend(d.t, "POST", nsqds[0].HTTP, "/topic/pause?topic=backlog", "")
	for range 6 {
		nsqds[0].Publish("backlog", strings.Repeat("x", 1e6))
	}
	d.awaitNoAlerts()

	nsqds[0].MustStop()
	c.Nodes[0].MustStop()
	fired := d.pass(30 * time.Second)
	d.awaitSeries("nsqd_copies_orphaned_messages > 0")
	for range 20 {
		fired = append(fired, d.pass(30*time.Second)...)
	}
	if i := slices.IndexFunc(fired, func(a firing) bool { return a.severity == "down" }); i >= 0 {
		d.t.Errorf("a reboot pages with %q", fired[i])
	}
	d.awaitAlerts(time.Minute, "NSQDStopped", "NSQLookupdDown")

	c.Nodes[0].MustStart()
	nsqds[0].MustStart()
	d.awaitSeries("sum(nsqd_copies_complete) == 3")
}
