package compat

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// laterNsqlookupd builds an nsqlookupd that seals the entries of its log in a way that
// today's does not know, and reads both: what a later version may do.
func laterNsqlookupd(t *testing.T) (bin string) {
	t.Helper()
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	source := filepath.Join(root, "lookupd", "raftguard", "checksum.go")
	text, err := os.ReadFile(source)
	if err != nil {
		t.Fatal(err)
	}
	later := string(text)
	for _, change := range [][2]string{
		{"[]byte{sealVersion}, checksum(l))", "[]byte{sealVersion + 1}, ^checksum(l))"},
		{"\trefuse := func(", "\tif len(l.Extensions) > 0 && l.Extensions[0] == sealVersion+1 {\n\t\treturn nil\n\t}\n\trefuse := func("},
	} {
		if strings.Count(later, change[0]) != 1 {
			t.Fatalf("%s has no single %q", source, change[0])
		}
		later = strings.Replace(later, change[0], change[1], 1)
	}
	dir := t.TempDir()
	bin = filepath.Join(dir, "nsqlookupd")
	changed, overlay := filepath.Join(dir, "checksum.go"), filepath.Join(dir, "overlay.json")
	replaced, err := json.Marshal(map[string]map[string]string{"Replace": {source: changed}})
	if err != nil {
		t.Fatal(err)
	}
	for path, content := range map[string]string{changed: later, overlay: string(replaced)} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := host.Build("..", bin, "-overlay", overlay, "./cmd/nsqlookupd"); err != nil {
		t.Fatal(err)
	}
	return bin
}

// wantLater checks the last word of a process that met what a later version has written:
// that is in order, and whoever moves it away, as after damage, loses the registry.
func wantLater(t *testing.T, who, said string) {
	t.Helper()
	if !strings.Contains(said, "written by a later version") {
		t.Errorf("%s says %q, want it to name a later version", who, said)
	}
	for _, wrong := range []string{"damaged", "corrupt", "move", "empty", "delete"} {
		if strings.Contains(said, wrong) {
			t.Errorf("%s says %q, want no %q in it", who, said, wrong)
		}
	}
}

// TestLaterVersion has one node of a cluster upgraded to a version that writes what the
// others cannot read, and lets it lead. They end, without harm to what they hold, and go on
// once they are upgraded too. To go back after that is refused.
func TestLaterVersion(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupds keep nothing")
	}
	t.Parallel()
	later := laterNsqlookupd(t)
	c := harness.StartCluster(t)
	harness.MustSend(t, "POST", c.Nodes[0].HTTP, "/topic/create?topic=before", "")
	first, today := c.Nodes[0], c.Nodes[0].Bin
	first.MustStop()
	first.Bin = later
	first.MustStart()
	c.WaitReady(first)
	c.Lead(first)
	for _, n := range c.Nodes[1:] {
		wantLater(t, n.ID, n.LastLogLine())
		n.Kill()
		n.Bin = later
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	harness.MustSend(t, "POST", first.HTTP, "/topic/create?topic=after", "")
	harness.Eventually(t, harness.ReadyTimeout, "nothing is lost", harness.NothingLost(c.Nodes, []string{"before", "after"}))

	last := c.Nodes[2]
	last.MustStop()
	wantLater(t, "the version before", harness.RefusalOf(t, "downgraded", today, last.Args))

	// Not only the log may have changed.
	path := filepath.Join(last.Data, "identity.json")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var identity map[string]any
	if err := json.Unmarshal(text, &identity); err != nil {
		t.Fatal(err)
	}
	identity["format"] = 99
	if text, err = json.Marshal(identity); err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	wantLater(t, "a version that does not know the data folder", harness.RefusalOf(t, "later-folder", later, last.Args))
}
