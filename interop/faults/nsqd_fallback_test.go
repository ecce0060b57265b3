package faults

import (
	"strings"
	"syscall"
	"testing"

	"nsqraft/interop/internal/harness"
)

// An nsqd names one member, which fails, returns, and fails again before the nsqd restarts and exits.
func TestNSQDFallsBackToTheOtherMembers(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	for name, fault := range map[string]struct{ begin, end func(*harness.Node) }{
		"kill":   {func(n *harness.Node) { n.Kill() }, func(n *harness.Node) { n.MustStart() }},
		"freeze": {func(n *harness.Node) { n.MustSignal(syscall.SIGSTOP) }, func(n *harness.Node) { n.MustSignal(syscall.SIGCONT) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.StartCluster(t)
			c.WaitFallbackReady()
			named := c.Leader()
			others := c.Without(named)
			d := harness.StartNSQDOf(t, "ours", named.TCP)
			create := func(topic string, on []*harness.Node) {
				t.Helper()
				d.CreateTopic(topic)
				harness.Eventually(t, harness.ReadyTimeout, "topic "+topic+" is listed", harness.Listed(harness.HTTPAddrs(on), topic, d.HTTP))
			}
			create("before", c.Nodes)
			monitor := harness.StartMonitor(t, others, "/lookup?topic=before", false, harness.AlwaysLists(d.HTTP))

			fault.begin(named)
			create("during", others)
			if got := harness.MustSend(t, "GET", d.HTTP, "/config/nsqlookupd_tcp_addresses", ""); strings.TrimSpace(got) != `["`+named.TCP+`"]` {
				t.Errorf("the configured addresses are %s, want only %s", got, named.TCP)
			}

			fault.end(named)
			for _, n := range others {
				harness.Eventually(t, 2*harness.ReadyTimeout, "the fallback ends", d.Logs(n.TCP+"): the fallback to this member has ended", 0))
			}
			create("after", c.Nodes)

			named.Kill()
			create("again", others)
			monitor.Stop(1)
			d.Restart()
			harness.AwaitPing(t, d.Process, d.HTTP)
			create("restarted", others)
			d.MustStop()
			harness.Eventually(t, harness.ReadyTimeout, "the stopped nsqd is not listed", harness.Listed(harness.HTTPAddrs(others), "before"))
		})
	}
}
