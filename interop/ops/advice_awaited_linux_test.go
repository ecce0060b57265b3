package ops

import (
	"strings"

	"nsqraft/interop/internal/harness"
)

// adviceOnAwaitedNSQD loses an nsqd that never had the topic of an idle channel.
func adviceOnAwaitedNSQD(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	holder := harness.StartNSQDOf(o.T, "ours", harness.TCPAddrs(c.Nodes)...)
	holder.CreateQueues("idle/c")
	lost := harness.StartNSQDOf(o.T, "ours", harness.TCPAddrs(c.Nodes)...)
	lost.CreateTopic("other")
	harness.Eventually(o.T, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(o.Lookupds, "other", lost.HTTP))

	lost.Kill()
	o.AwaitProblem("nsqd "+lost.HTTP+" disconnected unexpectedly.", "Start it again. If it is permanently lost, silence this problem in nsqadmin or with `nsqctl silence`.")
	o.NSQCtl("policy set idle --max-idle=10s --yes")
	o.AwaitProblem("Channel idle / c is idle, but its deletion waits for nsqd "+lost.HTTP+" (absent).",
		"To keep the channel, start a consumer, pause it or change the policy. To let it expire, restore or upgrade those nsqds, or let them finish draining. "+
			"Write off a permanently lost nsqd with `nsqctl silence --for=0`.")

	lost.Restart("--data-path=" + o.T.TempDir())
	o.AwaitProblem("The registry waits for an nsqd that disconnected unexpectedly from the address "+lost.HTTP+".",
		"If that data directory is permanently lost, silence this problem without an expiry, in nsqadmin or with `nsqctl silence --for=0`.")
	o.NSQCtl("silence nsqd " + lost.HTTP + " --for=0")
	o.Await("the channel has expired", func() (string, bool) {
		stats := harness.MustSend(o.T, "GET", holder.HTTP, "/stats?format=json&topic=idle", "")
		return stats, !strings.Contains(stats, `"channel_name":"c"`)
	})
}
