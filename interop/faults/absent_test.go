package faults

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestAbsentNSQDIsReportedOnlyIfItHadMessages kills and stops nsqds with and without a backlog.
// nsqctl keeps no state, so its report must come from the registry.
func TestAbsentNSQDIsReportedOnlyIfItHadMessages(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.StartCluster(t)
	reportsAbsent := func(want bool, d *harness.NSQD) func() error {
		problem := "(is down|disconnected)"
		if want {
			problem = `is down and holds undelivered messages\.\s+evidence: 1 message `
		}
		report := regexp.MustCompile(regexp.QuoteMeta(d.HTTP) + " " + problem)
		return func() error {
			if _, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes[:1]), "status"); report.MatchString(stdout) != want {
				return fmt.Errorf("want reported as absent: %v; nsqctl status printed:\n%s%s", want, stdout, stderr)
			}
			return nil
		}
	}
	killed := harness.StartNSQDWith(t, "ours", []string{harness.Unsynced}, harness.TCPAddrs(c.Nodes)...)
	stopped, emptied := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...), harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	for _, d := range []*harness.NSQD{killed, stopped, emptied} {
		d.CreateTopic("orders")
		d.CreateChannel("orders", "c")
		d.Publish("orders", "message")
	}
	harness.Eventually(t, harness.PropagationTimeout, "all nsqds are listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "orders", killed.HTTP, stopped.HTTP, emptied.HTTP))
	// A new topic keeps its messages until it knows its channels.
	harness.Eventually(t, harness.ReadyTimeout, "the message is in its channel", emptied.Channel("orders", "c", "1 message", func(c harness.ChannelState) bool { return c.Depth == 1 }))
	time.Sleep(7 * time.Second) // two PING intervals, so that the members have the message counts
	harness.MustSend(t, "POST", emptied.HTTP, "/channel/empty?topic=orders&channel=c", "")
	killed.Kill()
	stopped.MustStop()
	emptied.MustStop()
	for _, d := range []*harness.NSQD{killed, stopped} {
		harness.Eventually(t, harness.ReadyTimeout, "the nsqd with a backlog is reported as absent", reportsAbsent(true, d))
	}
	killed.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "the restarted nsqd is no longer reported", reportsAbsent(false, killed))
	killed.MustStop() // its message was in memory only
	for begun := time.Now(); time.Since(begun) < 8*time.Second; time.Sleep(time.Second) {
		for _, d := range []*harness.NSQD{killed, emptied} {
			if err := reportsAbsent(false, d)(); err != nil {
				t.Fatalf("an nsqd without a backlog is reported as absent: %v", err)
			}
		}
	}
}
