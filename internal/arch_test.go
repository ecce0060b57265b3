// Package internal_test holds the rules about which package may import which.
package internal_test

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "nsqraft"

// A rule lists the directories of this module that the packages in dir and its
// subdirectories may import. An entry includes its subdirectories. Imports within
// dir are always allowed.
type rule struct {
	dir   string
	may   []string
	tests []string // additional imports allowed in tests
}

// rules are in order of precedence: a subdirectory comes before its parent.
var rules = []rule{
	{dir: "fsm"},
	{dir: "nsqd/internal/diskqueue", may: []string{"internal/fsutil", "nsqd/internal/datadir", "nsqd/internal/iolock", "nsqd/internal/msglog"}, tests: []string{"nsqd/internal/diskwork"}},
	{dir: "lookupd/internal/liveness"}, // a pure function
	{dir: "lookupd/internal/testkit", may: []string{"lookupd", "fsm", "internal"}},
	{dir: "lookupd", may: append(shared("server", "cli", "api"), "fsm"), tests: []string{"internal/admin", "internal/testing/nsqtest", "internal/drill/history"}},
	{dir: "nsqd/internal/replication", may: append(shared("server", "cli", "api"), "nsqd"), tests: []string{"internal/testing/nsqtest", "fsm"}}, // the simulation
	{dir: "nsqd/internal/simulation", tests: []string{"nsqd", "lookupd", "internal"}},
	{dir: "nsqd/internal/testkit", may: []string{"nsqd", "internal"}},
	{dir: "nsqd", may: shared("server", "cli", "api"), tests: []string{"internal/admin", "internal/testing/nsqtest"}},
	{dir: "nsqadmin", may: []string{"internal"}, tests: []string{"internal/testing/nsqtest"}},
	{dir: "cmd", may: []string{"lookupd", "nsqd", "nsqadmin", "internal"}, tests: []string{"internal/testing"}},
	{dir: "internal/testing/nsqtest", may: []string{"lookupd", "nsqd", "nsqadmin", "internal"}},
	{dir: "internal/api/replicaset/stored", may: []string{"fsm", "internal/api/replicaset"}},
	{dir: "internal/testing/defect"},
	{dir: "internal/testing/seeded", may: []string{"internal/escape"}},
	{dir: "internal/testing/shipped", may: shared("server", "api")},
	{dir: "internal/drill", may: shared("admin", "server", "cli", "api"), tests: []string{"nsqd", "internal/testing"}},
	{dir: "internal/admin", may: shared("server", "cli", "api"), tests: []string{"internal/testing/nsqtest"}},
	{dir: "internal/server", may: shared("cli", "api"), tests: []string{"internal/testing/nsqtest"}},
	{dir: "internal/cli", may: shared(), tests: []string{"internal/testing/nsqtest"}},
	{dir: "internal/api", may: []string{"internal/units"}, tests: []string{"internal/testing/nsqtest"}},
	{dir: "internal/ctxtime"},
	{dir: "internal/escape"},
	{dir: "internal/fsutil", may: []string{"internal/escape"}, tests: []string{"internal/testing/nsqtest/thinpool"}},
	{dir: "internal/units"},
	{dir: "internal/version"},
	{dir: "deploy"},
}

// shared returns the named groups of internal/, and the leaf packages beside them.
func shared(groups ...string) []string {
	dirs := []string{"internal/ctxtime", "internal/escape", "internal/fsutil", "internal/units", "internal/version"}
	for _, group := range groups {
		dirs = append(dirs, "internal/"+group)
	}
	return dirs
}

// testsOnly reports whether released programs must not import dir.
func testsOnly(dir string) bool {
	return within(dir, "internal/testing") || within(dir, root(dir)+"/internal/testkit")
}

// layers lists the packages of each daemon from the top. A package may import only from the layers
// below its own. Packages that are not listed form the lowest layer.
var layers = map[string][][]string{
	"lookupd": {
		{".", "internal/testkit/simcluster"},
		{"internal/api", "internal/session"},
		{"internal/maintenance", "internal/overlay"},
		{"internal/metrics", "internal/security", "internal/testkit"},
		{"internal/replica"},
		{"internal/replica/internal/storage"},
		{"internal/replica/internal/peernet", "internal/presence", "internal/waiting", "internal/wal"},
	},
	"nsqd": {
		{"."},
		{"internal/httpapi"}, // serves /metrics
		{"internal/metrics", "internal/tcp"},
		{"internal/queue", "internal/testkit"},
		{"internal/queue/internal/chanstate", "internal/queue/internal/datapath"},
		{"internal/queue/internal/deferral", "internal/queue/internal/diskspace", "internal/queue/internal/msgid", "internal/queue/internal/parkindex"},
		{"internal/oldcopies", "internal/parts"},
		{"internal/options", "internal/replication"},
		{"internal/origin", "internal/redo", "internal/diskqueue", "internal/lookup", "internal/testkit/simdisk"},
		{"internal/msglog"},
	},
	"nsqadmin": {
		{"internal/testkit"},
		{"."},
		{"internal/api", "internal/web"},
		{"internal/backend", "internal/chart"},
	},
}

// depth returns the index of the layer of dir, which belongs to a daemon.
func depth(dir string) int {
	daemon := root(dir)
	for i, layer := range layers[daemon] {
		if slices.ContainsFunc(layer, func(name string) bool { return path.Join(daemon, name) == dir }) {
			return i
		}
	}
	return len(layers[daemon])
}

// violatesLayers reports whether an import within one daemon fails to point downward.
func violatesLayers(from, to string) bool {
	return layers[root(from)] != nil && root(to) == root(from) && depth(to) <= depth(from)
}

// raftUsers may import hashicorp/raft and its stores.
var raftUsers = []string{"lookupd/internal/replica", "lookupd/internal/raftguard", "lookupd/internal/wal", "fsm"}

// outsideWorld lists the packages that the state machine must not import, because
// their results differ between members.
var outsideWorld = []string{"crypto/rand", "math/rand", "net", "os", "syscall", "github.com/hashicorp/go-hclog"}

// refusal returns why the package in directory from may not import path, or "" if
// it may. test is true for an import by a test file.
func refusal(from, path string, test bool) string {
	i := slices.IndexFunc(rules, func(r rule) bool { return within(from, r.dir) })
	if i < 0 {
		return "no rule for directory " + from
	}
	r := rules[i]
	if local, ok := strings.CutPrefix(path, module+"/"); ok {
		allowed := func(dir string) bool { return within(local, dir) }
		switch {
		case test && slices.ContainsFunc(r.tests, allowed):
			return ""
		case test && within(local, root(from)+"/internal/testkit"):
			return ""
		case test && local == "internal/testing/seeded":
			return ""
		case testsOnly(local) && !testsOnly(from):
			return "is for tests only"
		case !test && violatesLayers(from, local): // a test may start the higher layers
			return "is not in a lower layer of " + root(from)
		case within(from, "cmd") && within(local, "cmd"):
			if command(from) != command(local) && command(local) != "internal" {
				return "belongs to another command"
			}
			return ""
		case within(local, r.dir) || slices.ContainsFunc(r.may, allowed):
			return ""
		}
		return "is against the direction of imports"
	}
	if within(path, "github.com/hashicorp/raft") || within(path, "github.com/hashicorp/raft-boltdb") {
		if !slices.ContainsFunc(raftUsers, func(dir string) bool { return within(from, dir) }) {
			return "is for lookupd/internal/replica and fsm only"
		}
	}
	if within(from, "fsm") && !test && slices.ContainsFunc(outsideWorld, func(p string) bool { return within(path, p) }) {
		return "is outside of a deterministic state machine"
	}
	return ""
}

// root returns the top-level directory that contains dir.
func root(dir string) string {
	top, _, _ := strings.Cut(dir, "/")
	return top
}

// command returns the command to which a subdirectory of cmd belongs.
func command(dir string) string { return strings.Split(dir, "/")[1] }

// within reports whether path is dir or one of its subdirectories.
func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, dir+"/")
}

func TestImportRules(t *testing.T) {
	top := ".."
	files := 0
	err := filepath.WalkDir(top, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if base := d.Name(); name != top && (name == artefacts || base == "testdata" || strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_")) {
				return fs.SkipDir
			}
			if _, err := os.Stat(filepath.Join(name, "go.mod")); name != top && err == nil {
				return fs.SkipDir // a module of its own, such as interop
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") || (filepath.Dir(name) == filepath.Join(top, "internal") && strings.HasSuffix(name, "_test.go")) {
			return nil
		}
		files++
		dir, err := filepath.Rel(top, filepath.Dir(name))
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		for _, spec := range file.Imports {
			path, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			if why := refusal(filepath.ToSlash(dir), path, strings.HasSuffix(name, "_test.go")); why != "" {
				t.Errorf("%s imports %s, which %s", strings.TrimPrefix(name, top+"/"), path, why)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if files < 2 {
		t.Errorf("found %d Go files: the module root is wrong", files)
	}
}

// The rules are checked against hypothetical imports.
func TestRulesAllowAndRejectImports(t *testing.T) {
	tests := []struct {
		from, path string
		test       bool
		allowed    bool
	}{
		{from: "cmd/nsqlookupd", path: "nsqraft/lookupd", allowed: true},
		{from: "cmd/nsqlookupd", path: "nsqraft/internal/server/config", allowed: true},
		{from: "cmd/nsqlookupd", path: "nsqraft/fsm"},
		{from: "cmd/nsqd", path: "nsqraft/nsqd", allowed: true},
		{from: "cmd/nsqdrill", path: "nsqraft/internal/drill/env", allowed: true},
		{from: "nsqd", path: "nsqraft/internal/drill"},
		{from: "cmd/nsqctl", path: "nsqraft/cmd/nsqctl/table", allowed: true},
		{from: "cmd/nsqctl", path: "nsqraft/cmd/nsqdrill/plan"},
		{from: "cmd/nsqctl", path: "nsqraft/internal/testing/nsqtest"},
		{from: "cmd/nsqctl", path: "nsqraft/internal/testing/nsqtest", test: true, allowed: true},
		{from: "cmd/nsqctl", path: "github.com/hashicorp/raft"},
		{from: "lookupd", path: "nsqraft/fsm", allowed: true},
		{from: "lookupd", path: "nsqraft/internal/api/wire", allowed: true},
		{from: "lookupd", path: "nsqraft/lookupd/internal/replica", allowed: true},
		{from: "lookupd/internal/replica", path: "github.com/hashicorp/raft", allowed: true},
		{from: "lookupd", path: "github.com/hashicorp/raft"},
		{from: "lookupd", path: "nsqraft/nsqd"},
		{from: "lookupd", path: "nsqraft/nsqd", test: true},
		{from: "lookupd", path: "nsqraft/cmd/nsqlookupd"},
		{from: "nsqd", path: "nsqraft/lookupd"},
		{from: "nsqd", path: "nsqraft/nsqd/internal/diskqueue", allowed: true},
		{from: "nsqd", path: "github.com/hashicorp/raft"},
		{from: "nsqd", path: "github.com/hashicorp/go-hclog", allowed: true},
		{from: "nsqd", path: "nsqraft/nsqd/internal/httpapi", allowed: true},
		{from: "nsqd/internal/tcp", path: "nsqraft/nsqd/internal/queue", allowed: true},
		{from: "nsqd/internal/tcp", path: "nsqraft/nsqd/internal/metrics"},
		{from: "nsqd/internal/queue", path: "nsqraft/nsqd/internal/lookup", allowed: true},
		{from: "nsqd/internal/queue", path: "nsqraft/nsqd/internal/tcp"},
		{from: "nsqd/internal/queue", path: "nsqraft/nsqd"},
		{from: "nsqd/internal/queue", path: "nsqraft/nsqd", test: true, allowed: true},
		{from: "nsqd/internal/queue", path: "nsqraft/nsqd/internal/testkit"},
		{from: "nsqd/internal/queue", path: "nsqraft/nsqd/internal/testkit", test: true, allowed: true},
		{from: "nsqd/internal/lookup", path: "nsqraft/nsqd/internal/queue"},
		{from: "nsqd/internal/testkit", path: "nsqraft/nsqd/internal/queue"},
		{from: "nsqd/internal/testkit", path: "nsqraft/internal/testing/nsqtest", allowed: true},
		{from: "nsqd/internal/diskqueue", path: "nsqraft/internal/api/wire"},
		{from: "nsqd/internal/diskqueue", path: "nsqraft/nsqd"},
		{from: "nsqd/internal/diskqueue", path: "os", allowed: true},
		{from: "nsqadmin", path: "nsqraft/internal/admin/clusterinfo", allowed: true},
		{from: "nsqadmin", path: "nsqraft/nsqd"},
		{from: "fsm", path: "github.com/hashicorp/raft", allowed: true},
		{from: "fsm", path: "nsqraft/internal/api/wire"},
		{from: "fsm", path: "os"},
		{from: "fsm", path: "math/rand/v2"},
		{from: "fsm", path: "os", test: true, allowed: true},
		{from: "internal/api/wire", path: "nsqraft/lookupd"},
		{from: "internal/server/httpapi", path: "nsqraft/internal/api/wire", allowed: true},
		{from: "internal/server/httpapi", path: "nsqraft/internal/testing/nsqtest"},
		{from: "internal/testing/nsqtest", path: "nsqraft/lookupd", allowed: true},
		{from: "internal/testing/nsqtest", path: "nsqraft/internal/api/wire", allowed: true},
		{from: "cmd/nsq_tail", path: "nsqraft/cmd/internal/consume", allowed: true},
		{from: "cmd/internal/consume", path: "nsqraft/cmd/nsqctl"},
		{from: "nsqd", path: "nsqraft/internal/admin/health"},
		{from: "lookupd", path: "nsqraft/internal/admin/clusterinfo"},
		{from: "lookupd", path: "nsqraft/internal/testing/defect"},
		{from: "internal/admin/health", path: "nsqraft/internal/server/tlsconfig", allowed: true},
		{from: "internal/server/access", path: "nsqraft/internal/admin/format"},
		{from: "internal/cli/command", path: "nsqraft/internal/server/config"},
		{from: "internal/api/policy", path: "nsqraft/internal/fsutil"},
		{from: "internal/fsutil", path: "nsqraft/internal/version"},
		{from: "internal/ungrouped", path: "fmt"},
		{from: "lookupd/internal/session", path: "nsqraft/lookupd/internal/overlay", allowed: true},
		{from: "lookupd/internal/session", path: "nsqraft/lookupd/internal/api"},
		{from: "lookupd/internal/api", path: "nsqraft/lookupd/internal/session"},
		{from: "lookupd/internal/api", path: "nsqraft/lookupd/internal/testkit/simcluster"},
		{from: "lookupd/internal/api", path: "nsqraft/lookupd/internal/testkit/simcluster", test: true, allowed: true},
		{from: "lookupd/internal/liveness", path: "nsqraft/fsm"},
		{from: "lookupd/internal/replica", path: "nsqraft/lookupd/internal/overlay"},
		{from: "lookupd/internal/replica/internal/peernet", path: "nsqraft/lookupd/internal/replica"},
		{from: "nsqadmin", path: "nsqraft/nsqadmin/internal/testkit"},
		{from: "nsqadmin/internal/web", path: "nsqraft/nsqadmin/internal/backend", allowed: true},
		{from: "nsqadmin/internal/web", path: "nsqraft/nsqadmin/internal/api"},
		{from: "nsqadmin/internal/backend", path: "nsqraft/nsqadmin/internal/web"},
		{from: "lookupd/internal/wal", path: "nsqraft/lookupd/internal/presence"},
		{from: "lookupd/internal/replica", path: "nsqraft/lookupd/internal/security"},
		{from: "nsqd/internal/protocol", path: "nsqraft/nsqd/internal/replication"},
		{from: "util", path: "fmt"},
	}
	for _, tt := range tests {
		why := refusal(tt.from, tt.path, tt.test)
		if (why == "") != tt.allowed {
			t.Errorf("%s imports %s (by a test: %v): refusal %q, want allowed %v", tt.from, tt.path, tt.test, why, tt.allowed)
		}
	}
}
