package interop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/host"
)

const (
	// released is the commit of the first release, whose members have to work beside today's.
	released = "a3be41f"
	// lastInOneFile is the last commit whose members have all of their log in one file.
	lastInOneFile = "7de2b35"
)

var buildReleased sync.Mutex

// releasedBin builds a program of an older commit, once, and returns its path.
func releasedBin(t *testing.T, commit, app string) string {
	t.Helper()
	buildReleased.Lock()
	defer buildReleased.Unlock()
	bin, err := filepath.Abs(filepath.Join(binDir, "released-"+commit, app))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(bin); err == nil {
		return bin
	}
	source := t.TempDir()
	if out, err := exec.Command("git", "-C", "..", "archive", "--output="+source+".tar", commit).CombinedOutput(); err != nil {
		t.Skipf("no source of an older version here, which is in the history of a whole clone: %v: %s", err, out)
	}
	defer os.Remove(source + ".tar")
	if out, code := runToEnd(t, "tar", "-C", source, "-xf", source+".tar"); code != 0 {
		t.Fatalf("%s", out)
	}
	if err := host.Build(source, filepath.Dir(bin)+"/", "./cmd/"+app); err != nil {
		t.Fatal(err)
	}
	return bin
}

// TestUpgradeDrill has nsqdrill judge the same upgrade.
func TestUpgradeDrill(t *testing.T) {
	skipWithoutOurs(t)
	if *raceOurs {
		t.Skip("the members of two versions have to be as fast as each other")
	}
	t.Parallel()
	drill := newProcess(t, "nsqdrill", ourBin("nsqdrill"), "run", "rolling-upgrade", "--env=processes", "--older-bin-dir="+filepath.Dir(releasedBin(t, released, "nsqlookupd")), "--out="+t.TempDir())
	drill.start()
	code, err := drill.Wait(5 * time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	said, err := os.ReadFile(drill.Log)
	if err != nil {
		t.Fatal(err)
	}
	wantSafe(t, string(said), code)
}

// wantSafe fails unless a drill ended with a verdict, and found nothing that is wrong at any speed.
// Whether the cluster was there in time is for a quiet machine to judge, not for one that makes
// other tests beside it.
func wantSafe(t *testing.T, said string, code int) {
	t.Helper()
	violated := regexp.MustCompile(`(?m)^ *violated +([a-z][\w-]*/\S+)`).FindAllStringSubmatch(said, -1)
	violated = slices.DeleteFunc(violated, func(claim []string) bool {
		return claim[1] == "faults/healed"
	})
	if len(violated) > 0 || code < 0 || code > 2 || !strings.Contains(said, "holds  ") {
		t.Errorf("a drill ends with %d:\n%s", code, said)
	}
}

// TestRollingUpgrade takes a cluster of the first release to today's version, member by member,
// under load: two members there and back, then all three.
func TestRollingUpgrade(t *testing.T) {
	skipWithoutOurs(t)
	if *raceOurs {
		t.Skip("the members of two versions have to be as fast as each other")
	}
	t.Parallel()
	old := releasedBin(t, released, "nsqlookupd")
	c := newCluster(t, func(id string) string { return filepath.Join(t.TempDir(), id) })
	for _, n := range c.nodes {
		n.Bin = old
		n.start()
	}
	c.waitReady(c.nodes...)
	creations, registrations := startLoad(t, "created", c.nodes), startRegistrations(t, "registered", c.nodes)
	replace := func(n *node, bin string) {
		t.Helper()
		n.stop()
		n.Bin = bin
		n.start()
		c.waitsWell()
		creations.awaitMore(10, readyTimeout)
		registrations.awaitMore(10, readyTimeout)
	}
	today := ourBin("nsqlookupd")
	for _, n := range c.nodes[:2] {
		replace(n, today)
	}
	eventually(t, readyTimeout, "both versions have the same registry", c.agree)
	for _, n := range c.nodes[:2] {
		replace(n, old)
	}
	for _, n := range c.nodes {
		replace(n, today)
	}
	acknowledged := slices.Concat(creations.end(), registrations.end())
	eventually(t, readyTimeout, "nothing acknowledged is lost", nothingLost(c.nodes, acknowledged))
	eventually(t, readyTimeout, "all have the same registry", c.agree)
	a := mustSend(t, "POST", c.nodes[0].http, "/journal?id=1", "{}") // what only today's can
	t.Log(fmt.Sprint(len(acknowledged), " acknowledged"), a)
}

// TestOlderVersionsRefuseNewerData starts older versions on data that only today's can read. They end,
// each as docs/operate.md says, and today's goes on with all of it.
func TestOlderVersionsRefuseNewerData(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	n := newAlone(t, filepath.Join(t.TempDir(), "n1"))
	today := n.Bin
	n.start()
	eventually(t, readyTimeout, "it is ready", n.ready)
	mustSend(t, "POST", n.http, "/topic/create?topic=orders", "")
	mustSend(t, "POST", n.http, "/journal?id=1", "{}") // of a kind that the first release does not know
	n.stop()
	refuses := func(commit string, code int, why string) {
		t.Helper()
		n.Bin = releasedBin(t, commit, "nsqlookupd")
		from := n.logged()
		n.start()
		n.ends(code)
		if err := n.says(why, from)(); err != nil {
			t.Errorf("%s: %v", commit, err)
		}
	}
	refuses(lastInOneFile, 1, "was written by a later version of nsqlookupd")
	refuses(released, 1, "move the data path away and start this node with an empty one")
	if out, code := runToEnd(t, today, "--revert-data-path="+n.data); code != 0 {
		t.Fatalf("%s", out)
	}
	refuses(released, 2, "mutation of a kind unknown to this version")
	n.Bin = today
	n.start()
	eventually(t, readyTimeout, "it has all again", func() error {
		a, err := request("GET", n.http, "/lookup?topic=orders", "")
		if err == nil && a.status != 200 {
			err = fmt.Errorf("status %d", a.status)
		}
		return err
	})
}

// TestBackToAnOlderVersion takes a cluster of today's members back to the last version that cannot
// read their log, and forth again, member by member, under load.
func TestBackToAnOlderVersion(t *testing.T) {
	skipWithoutOurs(t)
	if *raceOurs {
		t.Skip("the members of two versions have to be as fast as each other")
	}
	t.Parallel()
	old, today := releasedBin(t, lastInOneFile, "nsqlookupd"), ourBin("nsqlookupd")
	c := newCluster(t, func(id string) string { return filepath.Join(t.TempDir(), id) })
	for _, n := range c.nodes {
		n.start()
	}
	c.waitReady(c.nodes...)
	creations, registrations := startLoad(t, "created", c.nodes), startRegistrations(t, "registered", c.nodes)
	restart := func(n *node, bin string) {
		t.Helper()
		n.Bin = bin
		n.start()
		c.waitsWell()
		creations.awaitMore(10, readyTimeout)
		registrations.awaitMore(10, readyTimeout)
	}
	wantMoved := func(moved bool) {
		t.Helper()
		for _, n := range c.nodes {
			if _, err := os.Stat(filepath.Join(n.data, "log")); (err == nil) != moved {
				t.Errorf("%s: %v; want the log in files of its own: %v", n.id, err, moved)
			}
		}
	}
	wantMoved(true)
	for _, n := range c.nodes {
		n.stop()
		if out, code := runToEnd(t, today, "--revert-data-path="+n.data); code != 0 {
			t.Fatalf("%s", out)
		}
		restart(n, old)
	}
	wantMoved(false)
	for _, n := range c.nodes {
		n.stop()
		restart(n, today)
	}
	wantMoved(false) // until each has been started after all knew this version
	for _, n := range c.nodes {
		eventually(t, readyTimeout, n.id+" knows that all have this version", func() error {
			id, err := os.ReadFile(filepath.Join(n.data, "identity.json"))
			if err == nil && !strings.Contains(string(id), "may_move") {
				err = fmt.Errorf("it has %s", id)
			}
			return err
		})
		n.Kill()
		restart(n, today)
	}
	wantMoved(true)
	acknowledged := slices.Concat(creations.end(), registrations.end())
	eventually(t, readyTimeout, "nothing acknowledged is lost", nothingLost(c.nodes, acknowledged))
	eventually(t, readyTimeout, "all have the same registry", c.agree)
}
