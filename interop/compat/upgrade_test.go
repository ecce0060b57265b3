package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

const (
	// released is the commit of the first release, whose members have to work beside today's.
	released = "a3be41f"
	// lastInOneFile is the last commit whose members have all of their log in one file.
	lastInOneFile = "7de2b35"
)

// TestUpgradeDrill has nsqdrill check the same upgrade twice. Each must start from the older version.
func TestUpgradeDrill(t *testing.T) {
	harness.SkipWithoutOurs(t)
	if *harness.RaceOurs {
		t.Skip("the members of two versions have to be as fast as each other")
	}
	t.Parallel()
	out := harness.DrillDir(t)
	drill := harness.NewProcess(t, "nsqdrill", harness.OurBin("nsqdrill"), "run", "rolling-upgrade", "--env=processes", "--older-bin-dir="+filepath.Dir(harness.ReleasedBin(t, released, "nsqlookupd")), "--times=2", "--out="+out)
	drill.MustStart()
	code, err := drill.Wait(5 * time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	said, err := os.ReadFile(drill.Log)
	if err != nil {
		t.Fatal(err)
	}
	harness.WantSafe(t, string(said), code)
	for _, upgrade := range []string{"upgrade-1", "upgrade-2"} {
		text, err := os.ReadFile(filepath.Join(out, upgrade, "report.json"))
		if err != nil {
			t.Fatal(err)
		}
		var report struct {
			Run struct{ Versions map[string]string }
		}
		if err := json.Unmarshal(text, &report); err != nil {
			t.Fatal(err)
		}
		if v := report.Run.Versions; v["n1"] == "" || v["n1"] == v["nsqdrill"] {
			t.Errorf("%s did not start from the older version: %v", upgrade, v)
		}
	}
}

// TestRollingUpgrade takes a cluster of the first release to today's version, member by member,
// under load: two members there and back, then all three.
func TestRollingUpgrade(t *testing.T) {
	harness.SkipWithoutOurs(t)
	if *harness.RaceOurs {
		t.Skip("the members of two versions have to be as fast as each other")
	}
	t.Parallel()
	old := harness.ReleasedBin(t, released, "nsqlookupd")
	c := harness.NewCluster(t, func(id string) string { return filepath.Join(t.TempDir(), id) })
	for _, n := range c.Nodes {
		n.Bin = old
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	creations, registrations := harness.StartLoad(t, "created", c.Nodes), harness.StartRegistrations(t, "registered", c.Nodes)
	replace := func(n *harness.Node, bin string) {
		t.Helper()
		n.MustStop()
		n.Bin = bin
		n.MustStart()
		c.WaitHealthy()
		creations.AwaitMore(10, harness.ReadyTimeout)
		registrations.AwaitMore(10, harness.ReadyTimeout)
	}
	today := harness.OurBin("nsqlookupd")
	for _, n := range c.Nodes[:2] {
		replace(n, today)
	}
	harness.Eventually(t, harness.ReadyTimeout, "both versions have the same registry", c.Agree)
	for _, n := range c.Nodes[:2] {
		replace(n, old)
	}
	for _, n := range c.Nodes {
		replace(n, today)
	}
	acknowledged := slices.Concat(creations.End(), registrations.End())
	harness.Eventually(t, harness.ReadyTimeout, "nothing acknowledged is lost", harness.NothingLost(c.Nodes, acknowledged))
	harness.Eventually(t, harness.ReadyTimeout, "all have the same registry", c.Agree)
	a := harness.MustSend(t, "POST", c.Nodes[0].HTTP, "/journal?id=1", "{}") // what only today's can
	t.Log(fmt.Sprint(len(acknowledged), " acknowledged"), a)
}

// TestOlderVersionsRefuseNewerData starts older versions on data that only today's can read. They end,
// each as docs/operate.md says, and today's goes on with all of it.
func TestOlderVersionsRefuseNewerData(t *testing.T) {
	harness.SkipWithoutOurs(t)
	t.Parallel()
	n := harness.NewSingleNode(t, filepath.Join(t.TempDir(), "n1"))
	today := n.Bin
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "it is ready", n.Ready)
	harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic=orders", "")
	harness.MustSend(t, "POST", n.HTTP, "/journal?id=1", "{}") // of a kind that the first release does not know
	n.MustStop()
	refuses := func(commit string, code int, why string) {
		t.Helper()
		n.Bin = harness.ReleasedBin(t, commit, "nsqlookupd")
		from := n.LogSize()
		n.MustStart()
		n.WantExit(code)
		if err := n.Logs(why, from)(); err != nil {
			t.Errorf("%s: %v", commit, err)
		}
	}
	refuses(lastInOneFile, 1, "was written by a later version of nsqlookupd")
	refuses(released, 1, "move the data path away and start this node with an empty one")
	if out, code := harness.RunToEnd(t, today, "--revert-data-path="+n.Data); code != 0 {
		t.Fatalf("%s", out)
	}
	refuses(released, 2, "mutation of a kind unknown to this version")
	n.Bin = today
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "it has all again", func() error {
		a, err := harness.Request("GET", n.HTTP, "/lookup?topic=orders", "")
		if err == nil && a.Status != 200 {
			err = fmt.Errorf("status %d", a.Status)
		}
		return err
	})
}

// TestBackToAnOlderVersion takes a cluster of today's members back to the last version that cannot
// read their log, and forth again, member by member, under load.
func TestBackToAnOlderVersion(t *testing.T) {
	harness.SkipWithoutOurs(t)
	if *harness.RaceOurs {
		t.Skip("the members of two versions have to be as fast as each other")
	}
	t.Parallel()
	old, today := harness.ReleasedBin(t, lastInOneFile, "nsqlookupd"), harness.OurBin("nsqlookupd")
	c := harness.NewCluster(t, func(id string) string { return filepath.Join(t.TempDir(), id) })
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	creations, registrations := harness.StartLoad(t, "created", c.Nodes), harness.StartRegistrations(t, "registered", c.Nodes)
	restart := func(n *harness.Node, bin string) {
		t.Helper()
		n.Bin = bin
		n.MustStart()
		c.WaitHealthy()
		creations.AwaitMore(10, harness.ReadyTimeout)
		registrations.AwaitMore(10, harness.ReadyTimeout)
	}
	wantMoved := func(moved bool) {
		t.Helper()
		for _, n := range c.Nodes {
			if _, err := os.Stat(filepath.Join(n.Data, "log")); (err == nil) != moved {
				t.Errorf("%s: %v; want the log in files of its own: %v", n.ID, err, moved)
			}
		}
	}
	wantMoved(true)
	for _, n := range c.Nodes {
		n.MustStop()
		if out, code := harness.RunToEnd(t, today, "--revert-data-path="+n.Data); code != 0 {
			t.Fatalf("%s", out)
		}
		restart(n, old)
	}
	wantMoved(false)
	for _, n := range c.Nodes {
		n.MustStop()
		restart(n, today)
	}
	wantMoved(false) // until each has been started after all knew this version
	for _, n := range c.Nodes {
		harness.Eventually(t, harness.ReadyTimeout, n.ID+" knows that all have this version", func() error {
			id, err := os.ReadFile(filepath.Join(n.Data, "identity.json"))
			if err == nil && !strings.Contains(string(id), "may_move") {
				err = fmt.Errorf("it has %s", id)
			}
			return err
		})
		n.Kill()
		restart(n, today)
	}
	wantMoved(true)
	acknowledged := slices.Concat(creations.End(), registrations.End())
	harness.Eventually(t, harness.ReadyTimeout, "nothing acknowledged is lost", harness.NothingLost(c.Nodes, acknowledged))
	harness.Eventually(t, harness.ReadyTimeout, "all have the same registry", c.Agree)
}
