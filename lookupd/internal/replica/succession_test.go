package replica

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/raftguard"
)

// succession returns the succession of n1.
func (f *fakeRaft) succession() *succession {
	opts := &Options{HeartbeatTimeout: 200 * time.Millisecond, ElectionTimeout: 200 * time.Millisecond, LeaderLeaseTimeout: 200 * time.Millisecond}
	return &succession{quorum: f.quorum(), opts: opts, transferTo: f.transferTo, inflight: new(inflightRequests), log: hclog.NewNullLogger()}
}

func TestTransferChoosesTheRespondingVoterWithTheLongestLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ago := func(d time.Duration) time.Time { return time.Now().Add(-d) }
		for _, tt := range []struct {
			name   string
			n2, n3 raftguard.Contact
			to     string
			want   raft.ServerID // "": a Conflict
		}{
			{"both respond", raftguard.Contact{At: ago(0), LastLog: 8}, raftguard.Contact{At: ago(0), LastLog: 9}, "", "n3/c"},
			{"the voter with the longest log is silent", raftguard.Contact{At: ago(0), LastLog: 8}, raftguard.Contact{At: ago(time.Minute), LastLog: 9}, "", "n2/b"},
			{"another voter is requested", raftguard.Contact{At: ago(0), LastLog: 8}, raftguard.Contact{At: ago(0), LastLog: 9}, "n2", "n2/b"},
			{"the requested voter is silent", raftguard.Contact{At: ago(0)}, raftguard.Contact{At: ago(time.Minute)}, "n3", ""},
			{"all are silent", raftguard.Contact{At: ago(time.Minute)}, raftguard.Contact{At: ago(time.Minute)}, "", ""},
		} {
			f := newFakeRaft()
			f.heard["n2/b"], f.heard["n3/c"] = tt.n2, tt.n3
			err := f.succession().transferLocally(t.Context(), tt.to)
			if tt.want == "" {
				if !errors.As(err, new(Conflict)) || len(f.changes) > 0 {
					t.Errorf("%s: got %v, %v, want a conflict", tt.name, err, f.changes)
				}
			} else if err != nil || len(f.changes) != 1 || f.changes[0] != string(tt.want)+" leads" {
				t.Errorf("%s: got %v, %v, want %s to lead", tt.name, err, f.changes, tt.want)
			}
		}
	})
}

func TestLeaderThatLostItsLeaseDelaysItsCandidacyIfTheOthersHaveAQuorum(t *testing.T) {
	for _, tt := range []struct {
		name  string
		tweak func(*fakeRaft)
		want  bool
	}{
		{"both followers responded recently", func(*fakeRaft) {}, true},
		{"one follower has long been silent", func(f *fakeRaft) { f.heard["n3/c"] = raftguard.Contact{At: time.Now().Add(-time.Minute)} }, false},
		{"a later term has begun", func(f *fakeRaft) { f.term++ }, false},
		{"a quorum responds", func(f *fakeRaft) { f.majority = time.Now() }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeRaft()
			time.Sleep(time.Second)
			tt.tweak(f)
			s := f.succession()
			s.holdBack(7)
			if got := f.heldBack == maxHoldBackPauses*s.holdBackPause(); got != tt.want {
				t.Errorf("%s: the candidacy is delayed for %v, want a delay: %t", tt.name, f.heldBack, tt.want)
			}
		})
	}
}

func TestLeaderWithASlowDiskYieldsToAFastOne(t *testing.T) {
	for _, tt := range []struct {
		name        string
		own, n2, n3 time.Duration
		want        string
	}{
		{"the leader's disk is fast enough", slowWriteLimit / 2, time.Millisecond, time.Millisecond, ""},
		{"the others are as slow", slowWriteLimit, slowWriteLimit, slowWriteLimit / 2, ""},
		{"one is faster", slowWriteLimit, slowWriteLimit, slowWriteLimit / 10, "n3/c leads"},
		{"both are faster", slowWriteLimit, slowWriteLimit / 20, slowWriteLimit / 10, "n2/b leads"},
		{"no latencies were reported", slowWriteLimit, 0, 0, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeRaft()
			s := f.succession()
			s.writeLatency = func() (least, most time.Duration) { return tt.own, tt.own }
			s.beginTerm()
			s.recordWriteLatency("n2", tt.n2)
			s.recordWriteLatency("n3", tt.n3)
			s.yieldIfSlow(t.Context())
			s.yieldIfSlow(t.Context()) // too soon
			if got := append(f.changes, "")[0]; got != tt.want || len(f.changes) > 1 {
				t.Errorf("%s: got %q, want %q once", tt.name, f.changes, tt.want)
			}
		})
	}
}
