package replication

import (
	"cmp"
	"context"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/datadir"
)

// A singleRecord is a Registry in which B is the replica of A.
type singleRecord struct {
	Registry
	running  bool
	proposed replicaset.Kind
}

func (r *singleRecord) Get(_ context.Context, id string) (replicaset.Status, error) {
	if id == "B" {
		return replicaset.Status{ReplicaOf: []string{"A"}}, nil
	}
	return replicaset.Status{Config: replicaset.Config{Replica: replicaset.Member{ID: "B"}}, Running: r.running}, nil
}

func (r *singleRecord) Propose(_ context.Context, p replicaset.Proposal) (replicaset.Config, error) {
	r.proposed = p.Kind
	return replicaset.Config{}, nil
}

func TestReplicaReportsOnlyTheMissingCopiesOfAbsentPrimaries(t *testing.T) {
	for name, tt := range map[string]struct {
		stored  string // the primary whose copy is on the disk
		running bool
		id      string // of the nsqd; the default is B
		want    replicaset.Kind
		next    time.Duration
	}{
		"missing":          {stored: "C", want: replicaset.Missing, next: missingInterval},
		"not loaded yet":   {stored: "A", next: missingInterval},
		"the primary runs": {stored: "C", running: true, next: pollInterval},
		"not a replica":    {stored: "C", id: "D", next: math.MaxInt64},
	} {
		dir, registry := t.TempDir(), &singleRecord{running: tt.running}
		if err := os.MkdirAll(filepath.Join(dir, replicasDir, tt.stored), 0o700); err != nil {
			t.Fatal(err)
		}
		r, err := OpenReplica(&Options{
			ID: cmp.Or(tt.id, "B"), Self: func() replicaset.Node { return replicaset.Node{} }, Registry: registry,
			Disk: Disk{FS: datadir.OS, Path: dir}, Log: hclog.NewNullLogger(), Now: time.Now, Random: func() uint64 { return 1 },
		}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if next := r.StepMissing(t.Context()); registry.proposed != tt.want || next != tt.next {
			t.Errorf("%s: proposed %q and is due in %v, want %q and %v", name, registry.proposed, next, tt.want, tt.next)
		}
	}
}
