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

// buildFutureNSQLookupd simulates a later version. It builds an nsqlookupd that writes log entries
// with a checksum format that the current version does not know, and that reads both formats.
func buildFutureNSQLookupd(t *testing.T) (bin string) {
	t.Helper()
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	source := filepath.Join(root, "lookupd", "internal", "raftguard", "store_checksum.go")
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
			t.Fatalf("%s does not contain %q exactly once", source, change[0])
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

// wantNewerVersionError checks the error of a process that found data of a later version. The error
// must not suggest corruption, because an operator who removed the data would lose the registry.
func wantNewerVersionError(t *testing.T, who, output string) {
	t.Helper()
	if !strings.Contains(output, "written by a later version") {
		t.Errorf("the error of %s is %q, want it to mention a later version", who, output)
	}
	for _, wrong := range []string{"damaged", "corrupt", "move", "empty", "delete"} {
		if strings.Contains(output, wrong) {
			t.Errorf("the error of %s is %q, want it without %q", who, output, wrong)
		}
	}
}

// TestMembersExitOnDataOfALaterVersion upgrades one member to a version whose log entries the
// others cannot read, and makes it the leader. The others exit without damaging their data, and
// continue once they are upgraded too. A downgrade is then rejected.
func TestMembersExitOnDataOfALaterVersion(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd stores no data")
	}
	t.Parallel()
	later := buildFutureNSQLookupd(t)
	c := harness.StartCluster(t)
	harness.MustSend(t, "POST", c.Nodes[0].HTTP, "/topic/create?topic=before", "")
	first, current := c.Nodes[0], c.Nodes[0].Bin
	first.MustStop()
	first.Bin = later
	first.MustStart()
	c.WaitReady(first)
	c.Lead(first)
	for _, n := range c.Nodes[1:] {
		wantNewerVersionError(t, n.ID, n.LastLogLine())
		n.Kill()
		n.Bin = later
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	harness.MustSend(t, "POST", first.HTTP, "/topic/create?topic=after", "")
	harness.Eventually(t, harness.ReadyTimeout, "no topic is lost", harness.NothingLost(c.Nodes, []string{"before", "after"}))

	last := c.Nodes[2]
	last.MustStop()
	wantNewerVersionError(t, "the downgraded member", harness.StartError(t, "downgraded", current, last.Args))

	// A later version may also change the format of the data directory.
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
	wantNewerVersionError(t, "the member with an unknown directory format", harness.StartError(t, "later-directory", later, last.Args))
}
