package faults

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestReplacingEachMembersDiskLosesNoTopic follows the procedure for a disk replacement on each
// member: kill it, start it without its data, wait until nsqctl reports a healthy cluster, and
// continue immediately with the next.
func TestReplacingEachMembersDiskLosesNoTopic(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupds do not form a cluster")
	}
	t.Parallel()
	c := harness.StartCluster(t)
	l := harness.StartLoad(t, "kept", c.Nodes[:1])
	l.AwaitMore(50, harness.ReadyTimeout)
	acknowledged := l.End()
	for round := range 6 {
		n := c.Nodes[round%3]
		n.Kill()
		if err := os.RemoveAll(n.Data); err != nil {
			t.Fatal(err)
		}
		n.MustStart()
		c.WaitHealthy()
		harness.MustSend(t, "POST", n.HTTP, fmt.Sprintf("/topic/create?topic=round-%d", round), "")
		acknowledged = append(acknowledged, fmt.Sprintf("round-%d", round))
	}
	harness.Eventually(t, harness.ReadyTimeout, "no acknowledged topic is lost", harness.NothingLost(c.Nodes, acknowledged))
}

// unlistedTimeout limits the time until an nsqd whose nsqlookupd rejects it reports that it is not
// listed. It is the session grace plus a margin for a busy machine.
const unlistedTimeout = 75 * time.Second

// TestNSQDOfARemovedMemberIsReportedAsUnlisted removes the only member that an nsqd is configured
// with. nsqctl warns about the nsqd before and after the removal. The removed member must reject
// lookups, because it would otherwise report that existing topics are unknown.
func TestNSQDOfARemovedMemberIsReportedAsUnlisted(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupds do not form a cluster")
	}
	t.Parallel()
	c := harness.StartCluster(t)
	removed := c.Without(c.Leader())[0]
	rest := c.Without(removed)
	d := harness.StartNSQDWith(t, "ours", []string{harness.NoFallback}, removed.TCP)
	d.CreateTopic("orders")
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "orders", d.HTTP))

	code, _, output := harness.NSQCtl(t, harness.HTTPAddrs(rest), "cluster", "remove", removed.ID, "--yes")
	if code != 0 || !strings.Contains(output, d.HTTP) {
		t.Fatalf("nsqctl cluster remove exited with %d, want 0 and a warning about %s:\n%s", code, d.HTTP, output)
	}
	rejectsRequests := func() error {
		for _, target := range []string{"/lookup?topic=orders", "/lookup?topic=new", "/topics", "/readyz"} {
			a, err := harness.Request("GET", removed.HTTP, target, "")
			if err == nil && a.Status != http.StatusServiceUnavailable {
				err = fmt.Errorf("%s returned status %d for %s, want 503: %s", removed.ID, a.Status, target, a.Body)
			}
			if err != nil {
				return err
			}
		}
		return removed.Logs("is no longer a member of its cluster", 0)()
	}
	harness.Eventually(t, harness.PropagationTimeout, "the removed member rejects requests", rejectsRequests)
	if err := harness.Listed(harness.HTTPAddrs(rest), "orders", d.HTTP)(); err != nil {
		t.Errorf("during the grace period: %v", err)
	}
	harness.MustSend(t, "POST", rest[0].HTTP, "/topic/create?topic=new", "")
	notReady := func() error {
		a, err := harness.Request("GET", d.HTTP, "/readyz", "")
		if err == nil && a.Status == http.StatusOK {
			err = fmt.Errorf("/readyz: %s", a.Body)
		}
		return err
	}
	harness.Eventually(t, unlistedTimeout, "the unlisted nsqd is not ready", notReady)
	reportsUnlisted := func(command string) bool {
		_, output, _ := harness.NSQCtl(t, harness.HTTPAddrs(rest), command)
		return strings.Contains(output, "nsqd "+d.HTTP) && strings.Contains(output, "onsumers cannot discover it")
	}
	for _, command := range []string{"status", "doctor"} {
		harness.Eventually(t, harness.PropagationTimeout, "nsqctl "+command+" reports the unlisted nsqd", func() error {
			if !reportsUnlisted(command) {
				return errors.New("the output does not mention it")
			}
			return nil
		})
	}

	removed.MustStop()
	removed.MustStart()
	harness.Eventually(t, harness.StartTimeout, "the removed member rejects requests after a restart", rejectsRequests)
	if err := notReady(); err != nil {
		t.Error(err)
	}
	d.UseLookupds(harness.TCPAddrs(rest)...)
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed again", harness.Listed(harness.HTTPAddrs(rest), "orders", d.HTTP))
	awaitStatus(t, d.HTTP, "/readyz", http.StatusOK)
	if reportsUnlisted("status") {
		t.Error("nsqctl status still reports that consumers cannot discover the nsqd")
	}
}

// awaitStatus waits until the daemon at addr responds to a GET of target with the given status.
func awaitStatus(t testing.TB, addr, target string, status int) {
	t.Helper()
	harness.Eventually(t, harness.PropagationTimeout, fmt.Sprintf("status %d for %s", status, target), func() error {
		a, err := harness.Request("GET", addr, target, "")
		if err == nil && a.Status != status {
			err = fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		return err
	})
}
