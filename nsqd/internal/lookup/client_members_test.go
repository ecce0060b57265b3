package lookup

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/cluster"
	"nsqraft/nsqd/internal/datadir"
)

// Stored members apply only with the configured addresses through which they were discovered.
func TestStoredMembersApplyOnlyToTheSameAddresses(t *testing.T) {
	file := filepath.Join(t.TempDir(), membersFile)
	members := map[string]string{"n2/1": "b:4160"}
	client := &Client{config: Config{FS: datadir.OS, Addresses: []string{"a:4160"}}, log: hclog.NewNullLogger()}
	if got := client.loadMembers(file).Members; got == nil || len(got) > 0 {
		t.Errorf("without a file: got %v, want no members", got)
	}
	client.saveMembers(file, membership{Members: members})
	if got := client.loadMembers(file).Members; !maps.Equal(got, members) {
		t.Errorf("loaded %v, want %v", got, members)
	}
	other := &Client{config: Config{FS: datadir.OS, Addresses: []string{"z:4160"}}, log: client.log}
	if got := other.loadMembers(file).Members; got == nil || len(got) > 0 {
		t.Errorf("with another configured address: got %v, want no members", got)
	}
	for _, text := range []string{"", "{", "null", `{"given":["a:4160"]}`} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := client.loadMembers(file).Members; got == nil || len(got) > 0 {
			t.Errorf("%q: got %v, want no members", text, got)
		}
	}
}

func TestMembersAreDroppedOnlyByTheirOwnCluster(t *testing.T) {
	reportOf := func(node, id, members string, changes ...func(*report)) report {
		r := report{node, cluster.Status{ClusterID: id, Instance: node, Role: "follower", Leader: "some", Ready: true}}
		for name := range strings.FieldsSeq(members) {
			r.Members = append(r.Members, &cluster.Member{Instance: name, TCPAddress: name})
		}
		for _, change := range changes {
			change(&r)
		}
		return r
	}
	leaderless := func(r *report) { r.Leader = "" }
	leftBehind := func(r *report) { r.RecoveredBy = "n2" }
	alone := func(r *report) { r.Role = "alone" }
	check := func(name string, m membership, want string) {
		t.Helper()
		if got := strings.Join(slices.Sorted(maps.Values(m.Members)), " "); got != want {
			t.Errorf("%s: members %q, want %q", name, got, want)
		}
	}
	const before, after = "n0 n1 n2", "n2 n3 n4"
	m := newMembership([]string{"n0"}).updated([]report{reportOf("n0", "old", before, leaderless)})
	check("start without a quorum", m, before)
	m = m.updated([]report{reportOf("n2", "new", "n2", leaderless)}).updated([]report{reportOf("n2", "new", after)})
	check("recovery", m, after)

	for _, tt := range []struct {
		name    string
		reports []report
		want    string
	}{
		{"no answer", nil, after},
		{"left behind", []report{reportOf("n0", "old", before, leftBehind)}, after},
		{"old member without a leader", []report{reportOf("n0", "old", before, leaderless), reportOf("n3", "new", after)}, after},
		{"old members with a leader", []report{reportOf("n0", "old", before)}, "n0 n1 " + after},
		{"started without cluster flags", []report{reportOf("n2", "other", "n2", alone)}, after},
		{"partitioned", []report{reportOf("n2", "new", "n2", leaderless)}, after},
		{"lagging", []report{reportOf("n2", "new", "n2 n3"), reportOf("n3", "new", after)}, after},
		{"replaced", []report{reportOf("n2", "new", "n2 n3 n5")}, "n2 n3 n5"},
	} {
		check(tt.name, m.updated(tt.reports).updated(tt.reports), tt.want)
	}
}
