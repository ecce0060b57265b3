package faults

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestOldCopiesPutBack has the data folders of three nodes copied one after the other while
// the cluster goes on, and all three put back. The two that were copied first agree on how
// it goes on; the third has applied what they never had, and must not answer from it.
func TestOldCopiesPutBack(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupd keeps nothing")
	}
	t.Parallel()
	c := harness.StartCluster(t)
	// The leader is copied last: it has what was acknowledged since the first copy.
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
	if said := last.LastLogLine(); !strings.Contains(said, "an old copy of a data directory was restored") {
		t.Errorf("%s says %q, want why it has ended", last.ID, said)
	}
	last.Kill()

	// What its word advises.
	if err := os.RemoveAll(last.Data); err != nil {
		t.Fatal(err)
	}
	last.MustStart()
	c.WaitHealthy()
	harness.Eventually(t, harness.ReadyTimeout, "all agree", c.Agree)
}

// TestDataFolderDeleted deletes the data folder of a node that runs. It says so, and what
// it advises brings it back.
func TestDataFolderDeleted(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupd keeps nothing")
	}
	t.Parallel()
	c := harness.StartCluster(t)
	harness.MustSend(t, "POST", c.Nodes[0].HTTP, "/topic/create?topic=kept", "")
	victim := c.Without(c.Leader())[0]
	if err := os.RemoveAll(victim.Data); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, 10*time.Second, "it says so", victim.Logs("was deleted or replaced while it was in use", 0))
	if metrics := harness.MustSend(t, "GET", victim.HTTP, "/metrics", ""); !strings.Contains(metrics, "nsqlookupd_data_path_lost 1") {
		t.Error("nsqlookupd_data_path_lost is not 1")
	}
	victim.MustStop()
	victim.MustStart()
	c.WaitHealthy()
	harness.Eventually(t, harness.ReadyTimeout, "nothing is lost", harness.NothingLost(c.Nodes, []string{"kept"}))
}
