package compat

import (
	"encoding/json"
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

// TestUpgradeDrill runs nsqdrill's upgrade drill, which checks linearizability, twice. Each run must start from the
// previous release.
func TestUpgradeDrill(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	if *harness.Race {
		t.Skip("the race detector would slow down only the members of the current version")
	}
	t.Parallel()
	out := nsqtest.DrillDir(t)
	drill := harness.NewProcess(t, "nsqdrill", harness.NSQRaftBin("nsqdrill"), "run", "rolling-upgrade", "--env=processes", "--older-bin-dir="+filepath.Dir(previousBin(t, "nsqlookupd")), "--times=2", "--out="+out)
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
		if v := report.Run.Versions; !strings.HasSuffix(v["n1"], releases.Previous().Version) {
			t.Errorf("%s did not start from the previous release: %v", upgrade, v)
		}
	}
}

// TestRollingUpgrade upgrades a cluster from the previous release to the current version under load,
// one member at a time. It upgrades and rolls back two members, and then all three.
func TestRollingUpgrade(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	if *harness.Race {
		t.Skip("the race detector would slow down only the members of the current version")
	}
	t.Parallel()
	old := previousBin(t, "nsqlookupd")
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
	for _, bin := range []string{current, old} {
		for _, n := range c.Nodes {
			replace(n, bin)
		}
	}
	acknowledged := slices.Concat(creations.End(), registrations.End())
	harness.Eventually(t, harness.ReadyTimeout, "no acknowledged topic is lost", harness.NothingLost(c.Nodes, acknowledged))
	harness.Eventually(t, harness.ReadyTimeout, "all members have the same registry", c.Agree)
	t.Log(len(acknowledged), "acknowledged")
}
