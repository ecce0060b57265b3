package ops

import (
	"slices"
	"time"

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
