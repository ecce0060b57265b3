package datapath

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// A testPolicyFile is a PolicyFile without a server.
type testPolicyFile struct {
	*PolicyFile
	set    *policy.Set // last applied
	logged bytes.Buffer
}

func newTestPolicyFile(dir string) *testPolicyFile {
	f := new(testPolicyFile)
	f.PolicyFile = &PolicyFile{
		fs:   datadir.OS,
		opts: &options.Options{DataPath: dir}, log: hclog.New(&hclog.LoggerOptions{Output: &f.logged}), health: new(diskspace.Health),
		apply: func(set *policy.Set) { f.set = set }, wake: make(chan struct{}, 1),
	}
	return f
}

const policyFixture = "testdata/policies-1"

func TestPolicyFileFormat(t *testing.T) {
	f := newTestPolicyFile(policyFixture)
	f.load()
	want := []policy.Policy{
		{Selector: policy.Selector{Topic: "logs.*"}, MaxDepth: 1000, MaxBytes: 1 << 30, Overflow: policy.DropOldest, MaxAge: policy.Duration(24 * time.Hour)},
		{Selector: policy.Selector{Topic: "logs.audit"}, Exempt: true},
		{Selector: policy.Selector{Topic: "orders", Channel: "billing"}, MaxAttempts: 5, DeadLetterTopic: "orders.dead"},
	}
	if d := f.Enforced(); d.Cluster != "c1" || d.Revision != 42 || d.Changed != 1700000000e9 || !slices.Equal(d.Policies, want) || !slices.Equal(f.set.All(), want) {
		t.Errorf("loaded %+v, want revision 42 of cluster c1 with %+v\n%s", d, want, &f.logged)
	}
	copied := newTestPolicyFile(t.TempDir())
	copied.Replace(f.Current())
	copied.save()
	fixture, _ := os.ReadFile(f.path())
	if written, err := os.ReadFile(copied.path()); err != nil || !bytes.Equal(written, fixture) {
		t.Errorf("wrote %s, %v; want %s", written, err, fixture)
	}
}

func TestUnusablePolicyFileIsReportedAndNotApplied(t *testing.T) {
	content, err := os.ReadFile(filepath.Join(policyFixture, policyFileName))
	if err != nil {
		t.Fatal(err)
	}
	whole := string(content)
	for _, tt := range []struct{ name, content, want string }{
		{"empty", "", "the file is corrupt"},
		{"truncated", whole[:len(whole)/2], "the file is corrupt"},
		{"no document", "{}", "the file is corrupt"},
		{"wrong digit", strings.Replace(whole, `"max_depth":1000`, `"max_depth":1001`, 1), "checksum does not match"},
		{"later format", `{"format":2,"crc32":"other"}`, "later version of nsqd (format 2"},
	} {
		f := newTestPolicyFile(t.TempDir())
		if err := os.WriteFile(f.path(), []byte(tt.content), 0o600); err != nil {
			t.Fatal(err)
		}
		f.load()
		f.save()
		left, _ := os.ReadFile(f.path())
		if log := f.logged.String(); f.set != nil || f.Current().Revision != 0 || !strings.Contains(log, tt.want) || !strings.Contains(log, f.path()) || string(left) != tt.content {
			t.Errorf("%s: applied %v, left %q and logged %s; want no policies, an unchanged file and %q", tt.name, f.set.All(), left, log, tt.want)
		}
	}
}

func TestPolicyWriteIsRetriedAndShowsInHealth(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "missing")
	synctest.Test(t, func(t *testing.T) {
		f := newTestPolicyFile(dir)
		go f.run(t.Context())
		f.Replace(&wire.Policies{Revision: 3, List: json.RawMessage(`[{"topic":"t","max_depth":1}]`)})
		synctest.Wait()
		if text := fmt.Sprint(f.health.Err()); f.set.Len() != 1 || !strings.Contains(text, "failed to store the queue policies") {
			t.Errorf("%d policies apply, and health is %s; want 1 and a write error", f.set.Len(), text)
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(metadataRetry)
		synctest.Wait()
		if stored, err := readPolicyFile(datadir.OS, f.path()); err != nil || stored.Revision != 3 || f.health.Err() != nil {
			t.Errorf("stored %+v, %v, and health is %v; want revision 3 and OK", stored, err, f.health.Err())
		}
	})
}

func TestUnsupportedPoliciesAreStoredButNotEnforced(t *testing.T) {
	list := `[{"topic":"*","max_depth":5,"overflow":"drop-oldest"},{"topic":"key","max_depth":1,"rate":3},` +
		`{"max_age":{"ready":"1h"},"topic":"type","channel":"c"},{"topic":"value","max_depth":1,"overflow":"spill"},{"topic":"a*b","max_depth":1},7]`
	f := newTestPolicyFile(t.TempDir())
	f.Replace(&wire.Policies{Revision: 1, List: json.RawMessage(list)})
	want := []policy.Policy{
		{Selector: policy.Selector{Topic: "*"}, MaxDepth: 5, Overflow: policy.DropOldest},
		{Selector: policy.Selector{Topic: "key"}, Exempt: true},
		{Selector: policy.Selector{Topic: "type", Channel: "c"}, Exempt: true},
		{Selector: policy.Selector{Topic: "value"}, Exempt: true},
	}
	if !slices.Equal(f.set.All(), want) || !strings.Contains(f.logged.String(), "upgrade nsqd: policies=5") {
		t.Errorf("applied %+v and logged %s; want %+v and advice to upgrade", f.set.All(), &f.logged, want)
	}
	f.save()
	if stored, err := readPolicyFile(datadir.OS, f.path()); err != nil || string(stored.List) != list {
		t.Errorf("an upgraded nsqd would load %+v, %v; want the original list", stored, err)
	}

	f.Replace(&wire.Policies{Revision: 2, List: json.RawMessage(`[{"topic":"t","max_age":"1s","dead_letter_topic":"t"}]`)})
	f.save()
	if stored, err := readPolicyFile(datadir.OS, f.path()); f.Enforced().Revision != 1 || !slices.Equal(f.set.All(), want) || err != nil || stored.Revision != 1 {
		t.Errorf("after an invalid set, revision %d applies and %+v is stored, %v; want revision 1", f.Enforced().Revision, stored, err)
	}
}

func TestLargestPolicyDocumentIsStored(t *testing.T) {
	all := make([]policy.Policy, policy.MaxPolicies)
	for i := range all {
		all[i] = policy.Policy{
			Selector: policy.Selector{Topic: fmt.Sprintf("%064d", i), Channel: strings.Repeat("c", 64)}, MaxAttempts: policy.MaxAttempts,
			DeadLetterTopic: strings.Repeat("d", 64), MaxDepth: 1 << 62, MaxBytes: 1 << 62, Overflow: policy.DropOldest, MaxAge: policy.Duration(policy.MaxAge - 1),
		}
	}
	list, _ := json.Marshal(all)
	if limit := min(wire.MaxSubscriptionEvent, lookup.MaxAnswerBody) - 1024; len(list) > limit {
		t.Errorf("the list has %d bytes, but only %d can be received", len(list), limit)
	}
	f := newTestPolicyFile(t.TempDir())
	if err := writePolicyFile(datadir.OS, f.path(), &wire.Policies{Revision: 1, List: list}); err != nil {
		t.Fatal(err)
	}
	f.load()
	if !slices.Equal(f.Enforced().Policies, all) {
		t.Errorf("loaded %d policies, want %d\n%s", f.set.Len(), len(all), &f.logged)
	}
}
