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

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/interop/internal/harness"
	"nsqraft/interop/internal/releases"
)

var (
	// firstRelease is the oldest release whose members must work with members of the current version.
	firstRelease = releases.Commit("0.1.0")
	// lastInOneFile is the last commit whose members store their whole log in one file.
	lastInOneFile = releases.Commit("0.3.0")
	// lastWithAbsentHolders has an earlier rule for the expiry of channels.
	lastWithAbsentHolders = releases.Commit("0.6.0")
	// lastWithRedoFormat1 cannot read the current redo log.
	lastWithRedoFormat1 = releases.Commit("0.7.0")
)

// TestUpgradeDrill runs nsqdrill's upgrade drill, which checks linearizability, from three older versions.
func TestUpgradeDrill(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	if *harness.Race {
		t.Skip("the race detector would slow down only the members of the current version")
	}
	t.Parallel()
	for _, version := range []string{"0.1.0", "0.6.0", "0.7.0"} {
		t.Run(version, func(t *testing.T) { runUpgradeDrill(t, releases.Commit(version), version) })
	}
}

// runUpgradeDrill runs the drill twice. Each run must start from the version of that commit.
func runUpgradeDrill(t *testing.T, commit, version string) {
	out := nsqtest.DrillDir(t)
	drill := harness.NewProcess(t, "nsqdrill", harness.NSQRaftBin("nsqdrill"), "run", "rolling-upgrade", "--env=processes", "--older-bin-dir="+filepath.Dir(harness.ReleasedBin(t, commit, "nsqlookupd")), "--times=2", "--out="+out)
	drill.MustStart()
	code, err := drill.Wait(5 * time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	output, err := os.ReadFile(drill.Log)
	if err != nil {
		t.Fatal(err)
	}
	harness.WantSafe(t, string(output), code)
	t.Logf("%s", output)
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
		if v := report.Run.Versions; !strings.HasSuffix(v["n1"], version) {
			t.Errorf("%s did not start from the older version: %v", upgrade, v)
		}
	}
}

// TestRollingUpgrade upgrades a cluster from the first release to the current version under load,
// one member at a time. It upgrades and downgrades two members, and then upgrades all three.
func TestRollingUpgrade(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	if *harness.Race {
		t.Skip("the race detector would slow down only the members of the current version")
	}
	t.Parallel()
	old := harness.ReleasedBin(t, firstRelease, "nsqlookupd")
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
	current := harness.NSQRaftBin("nsqlookupd")
	for _, n := range c.Nodes[:2] {
		replace(n, current)
	}
	harness.Eventually(t, harness.ReadyTimeout, "both versions have the same registry", c.Agree)
	for _, n := range c.Nodes[:2] {
		replace(n, old)
	}
	for _, n := range c.Nodes {
		replace(n, current)
	}
	acknowledged := slices.Concat(creations.End(), registrations.End())
	harness.Eventually(t, harness.ReadyTimeout, "no acknowledged topic is lost", harness.NothingLost(c.Nodes, acknowledged))
	harness.Eventually(t, harness.ReadyTimeout, "all members have the same registry", c.Agree)
	a := harness.MustSend(t, "POST", c.Nodes[0].HTTP, "/journal?id=1", "{}") // only the current version has this route
	t.Log(fmt.Sprint(len(acknowledged), " acknowledged"), a)
}

// TestOlderVersionsRefuseNewerData starts older versions on data that only the current version can
// read. Each exits as docs/operations/upgrades.md describes, and the current version then opens the data
// without loss.
func TestOlderVersionsRefuseNewerData(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	n := harness.NewSingleNode(t, filepath.Join(t.TempDir(), "n1"))
	current := n.Bin
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "the member is ready", n.Ready)
	harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic=orders", "")
	harness.MustSend(t, "POST", n.HTTP, "/journal?id=1", "{}") // writes a command that the first release does not know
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
	refuses(firstRelease, 1, "move the data path away and start this node with an empty one")
	if out, code := harness.RunToExit(t, current, "--revert-data-path="+n.Data); code != 0 {
		t.Fatalf("%s", out)
	}
	refuses(firstRelease, 2, "mutation of a kind unknown to this version")
	n.Bin = current
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "the current version serves the topic", func() error {
		a, err := harness.Request("GET", n.HTTP, "/lookup?topic=orders", "")
		if err == nil && a.Status != 200 {
			err = fmt.Errorf("status %d", a.Status)
		}
		return err
	})
}

// TestBackToAnOlderVersion downgrades a cluster to the last version that cannot read the current
// log format, and upgrades it again. It changes one member at a time, under load.
func TestBackToAnOlderVersion(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	if *harness.Race {
		t.Skip("the race detector would slow down only the members of the current version")
	}
	t.Parallel()
	old, current := harness.ReleasedBin(t, lastInOneFile, "nsqlookupd"), harness.NSQRaftBin("nsqlookupd")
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
				t.Errorf("%s: stat of the WAL directory returned %v; want the directory to exist: %v", n.ID, err, moved)
			}
		}
	}
	wantMoved(true)
	for _, n := range c.Nodes {
		n.MustStop()
		if out, code := harness.RunToExit(t, current, "--revert-data-path="+n.Data); code != 0 {
			t.Fatalf("%s", out)
		}
		restart(n, old)
	}
	wantMoved(false)
	for _, n := range c.Nodes {
		n.MustStop()
		restart(n, current)
	}
	wantMoved(false) // a member migrates at its first start after it has learned that all members are upgraded
	for _, n := range c.Nodes {
		harness.Eventually(t, harness.ReadyTimeout, n.ID+" records that all members are upgraded", func() error {
			id, err := os.ReadFile(filepath.Join(n.Data, "identity.json"))
			if err == nil && !strings.Contains(string(id), "may_move") {
				err = fmt.Errorf("its identity is %s", id)
			}
			return err
		})
		n.Kill()
		restart(n, current)
	}
	wantMoved(true)
	acknowledged := slices.Concat(creations.End(), registrations.End())
	harness.Eventually(t, harness.ReadyTimeout, "no acknowledged topic is lost", harness.NothingLost(c.Nodes, acknowledged))
	harness.Eventually(t, harness.ReadyTimeout, "all members have the same registry", c.Agree)
}
