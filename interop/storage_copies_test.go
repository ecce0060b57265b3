package interop

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// TestOldCopiesPutBack has the data folders of three nodes copied one after the other while
// the cluster goes on, and all three put back. The two that were copied first agree on how
// it goes on; the third has applied what they never had, and must not answer from it.
func TestOldCopiesPutBack(t *testing.T) {
	if *against != "ours" {
		t.Skip("stock nsqlookupd keeps nothing")
	}
	t.Parallel()
	c := startCluster(t)
	// The leader is copied last: it has what was acknowledged since the first copy.
	last := c.leader()
	order := append(c.without(last), last)
	copies := make(map[*node]string)
	for _, n := range order {
		for i := range 20 {
			mustSend(t, "POST", last.http, fmt.Sprintf("/topic/create?topic=before-%s-%d", n.id, i), "")
		}
		n.Kill()
		copies[n] = t.TempDir()
		if err := os.CopyFS(copies[n], os.DirFS(n.data)); err != nil {
			t.Fatal(err)
		}
		n.start()
		c.waitReady(n)
	}
	for _, n := range c.nodes {
		n.Kill()
		if err := os.RemoveAll(n.data); err != nil {
			t.Fatal(err)
		}
		if err := os.CopyFS(n.data, os.DirFS(copies[n])); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range order[:2] {
		n.start()
	}
	c.waitReady(order[:2]...)
	for i := range 80 {
		mustSend(t, "POST", order[0].http, fmt.Sprint("/topic/create?topic=after-", i), "")
	}
	last.start()
	if said := last.lastWord(); !strings.Contains(said, "an old copy of a data directory was restored") {
		t.Errorf("%s says %q, want why it has ended", last.id, said)
	}
	last.Kill()

	// What its word advises.
	if err := os.RemoveAll(last.data); err != nil {
		t.Fatal(err)
	}
	last.start()
	c.waitsWell()
	eventually(t, readyTimeout, "all agree", c.agree)
}

// TestDataFolderDeleted deletes the data folder of a node that runs. It says so, and what
// it advises brings it back.
func TestDataFolderDeleted(t *testing.T) {
	if *against != "ours" {
		t.Skip("stock nsqlookupd keeps nothing")
	}
	t.Parallel()
	c := startCluster(t)
	mustSend(t, "POST", c.nodes[0].http, "/topic/create?topic=kept", "")
	victim := c.without(c.leader())[0]
	if err := os.RemoveAll(victim.data); err != nil {
		t.Fatal(err)
	}
	eventually(t, 10*time.Second, "it says so", victim.says("was deleted or replaced while it was in use", 0))
	if metrics := mustSend(t, "GET", victim.http, "/metrics", ""); !strings.Contains(metrics, "nsqlookupd_data_path_lost 1") {
		t.Error("nsqlookupd_data_path_lost is not 1")
	}
	victim.stop()
	victim.start()
	c.waitsWell()
	eventually(t, readyTimeout, "nothing is lost", nothingLost(c.nodes, []string{"kept"}))
}
