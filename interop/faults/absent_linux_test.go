package faults

import (
	"fmt"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestKilledUpstreamNSQDIsReportedWithItsBacklog kills an upstream nsqd that has a message.
// Upstream nsqd does not report its backlog to the registry, so nsqctl relies on the depth that
// nsqadmin last observed.
func TestKilledUpstreamNSQDIsReportedWithItsBacklog(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.StartCluster(t)
	admin := harness.StartNSQRaftAdmin(t, harness.HTTPAddrs(c.Nodes)...)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("orders")
	d.CreateChannel("orders", "c")
	d.Publish("orders", "message")
	harness.Eventually(t, harness.ReadyTimeout, "nsqadmin has seen the message", func() error {
		if body := harness.MustSend(t, "GET", admin, "/api/nodes", ""); !strings.Contains(body, `"depth":1`) {
			return fmt.Errorf("%s", body)
		}
		return nil
	})
	d.Kill()
	harness.Eventually(t, 2*harness.ReadyTimeout, "nsqctl status reports the undelivered message", func() error {
		if _, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes[:1]), "status"); !strings.Contains(stdout, "nsqd "+d.HTTP+" is down and holds undelivered messages.\n  evidence: 1 message (as last reported) ") {
			return fmt.Errorf("%s%s", stdout, stderr)
		}
		return nil
	})
}
