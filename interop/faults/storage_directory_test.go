package faults

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestMemberRestoredFromADivergentCopyExits copies the data directories of three members one after
// the other while the cluster accepts writes, and restores all three. The two older copies form a
// quorum and continue. The third member has applied entries that they never had, so it must not
// serve its data.
func TestMemberRestoredFromADivergentCopyExits(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd stores no data")
	}
	t.Parallel()
	c := harness.StartCluster(t)
	// The leader is copied last, so it has the writes that were acknowledged after the first copy.
	last := c.Leader()
	order := append(c.Without(last), last)
	copies := make(map[*harness.Node]string)
	for _, n := range order {
		for i := range 20 {
			harness.MustSend(t, "POST", last.HTTP, fmt.Sprintf("/topic/create?topic=before-%s-%d", n.ID, i), "")
		}
		n.Kill()
		copies[n] = t.TempDir()
		if err := os.CopyFS(copies[n], os.DirFS(n.Data)); err != nil {
			t.Fatal(err)
		}
		n.MustStart()
		c.WaitReady(n)
	}
	for _, n := range c.Nodes {
		n.Kill()
		if err := os.RemoveAll(n.Data); err != nil {
			t.Fatal(err)
		}
		if err := os.CopyFS(n.Data, os.DirFS(copies[n])); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range order[:2] {
		n.MustStart()
	}
	c.WaitReady(order[:2]...)
	for i := range 80 {
		harness.MustSend(t, "POST", order[0].HTTP, fmt.Sprint("/topic/create?topic=after-", i), "")
	}
	last.MustStart()
	if output := last.LastLogLine(); !strings.Contains(output, "an old copy of a data directory was restored") {
		t.Errorf("the last log line of %s is %q, want an error about the restored copy", last.ID, output)
	}
	last.Kill()

	// Follow the advice in the error.
	if err := os.RemoveAll(last.Data); err != nil {
		t.Fatal(err)
	}
	last.MustStart()
	c.WaitHealthy()
	harness.Eventually(t, harness.ReadyTimeout, "all members have the same registry", c.Agree)
}

// TestMemberReportsADeletedDataDirectory deletes the data directory of a running member. The member
// logs the loss and exports it as a metric, and a restart repairs it.
func TestMemberReportsADeletedDataDirectory(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd stores no data")
	}
	t.Parallel()
	c := harness.StartCluster(t)
	harness.MustSend(t, "POST", c.Nodes[0].HTTP, "/topic/create?topic=kept", "")
	victim := c.Without(c.Leader())[0]
	if err := os.RemoveAll(victim.Data); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, 10*time.Second, "the member logs the loss", victim.Logs("was deleted or replaced while it was in use", 0))
	if metrics := harness.MustSend(t, "GET", victim.HTTP, "/metrics", ""); !strings.Contains(metrics, "nsqlookupd_data_path_lost 1") {
		t.Error("nsqlookupd_data_path_lost is not 1")
	}
	victim.MustStop()
	victim.MustStart()
	c.WaitHealthy()
	harness.Eventually(t, harness.ReadyTimeout, "no topic is lost", harness.NothingLost(c.Nodes, []string{"kept"}))
}
