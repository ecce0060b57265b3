package replication

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// Revision 1 of the protocol added optional keys to factsFile. A replica wrote the fixture during its
// first catch-up, for a primary with --takeover-after=5s --takeover-after-stop=10m.
func TestFactsOfRevision1AreRestored(t *testing.T) {
	const fixture = "testdata/format2-revision1"
	r, err := OpenReplica(&Options{Disk: Disk{FS: datadir.OS, Path: fixture}, Now: time.Now, Random: func() uint64 { return 1 }}, nil)
	if err != nil {
		t.Fatal(err)
	}
	copies := r.sorted()
	if len(copies) != 1 {
		t.Fatalf("the replica has %d copies, want 1", len(copies))
	}
	f := copies[0].facts
	if !f.Renews || !f.Partial || f.TakeoverAfter != 5*time.Second || f.TakeoverAfterStop != 10*time.Minute {
		t.Errorf("restored %+v, want a partial copy of a primary that renews its record, with failover delays of 5s and 10m", f)
	}
	stored, err := os.ReadFile(fixture + "/" + copies[0].dir + "/" + factsFile)
	if err != nil {
		t.Fatal(err)
	}
	if written, err := json.Marshal(f); err != nil || !bytes.Equal(written, stored) {
		t.Errorf("the facts would be written as\n%s, %v\nwant\n%s", written, err, stored)
	}
}
