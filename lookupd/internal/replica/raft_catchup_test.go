package replica

import (
	"errors"
	"reflect"
	"testing"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/raftguard"
)

// logAfterSnapshot returns a log with entries 11 and 12 of term 2, after a snapshot at entry 10 of term 2.
func logAfterSnapshot(t *testing.T) *raftLog {
	cache, err := raft.NewLogCache(logCache, raft.NewInmemStore())
	if err != nil {
		t.Fatal(err)
	}
	l := &raftLog{LogCache: cache, applied: func() uint64 { return 11 }, fatal: func(err error) { t.Error(err) }}
	l.advanceBase(logPosition{10, 2})
	if err := l.StoreLogs([]*raft.Log{{Index: 11, Term: 2}, {Index: 12, Term: 2}}); err != nil {
		t.Fatal(err)
	}
	return l
}

func TestSkipCoveredRemovesOnlyEntriesOfTheSnapshot(t *testing.T) {
	// The leader has term 2, and the entries first to last have the given term.
	type request struct{ previous, term, first, last, commit uint64 }
	build := func(r request) *raft.AppendEntriesRequest {
		req := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: r.previous, LeaderCommitIndex: r.commit, Entries: []*raft.Log{}}
		if r.previous > 0 {
			req.PrevLogTerm = r.term
		}
		for i := r.first; i > 0 && i <= r.last; i++ {
			req.Entries = append(req.Entries, &raft.Log{Index: i, Term: r.term})
		}
		return req
	}
	for _, tt := range []struct {
		name string
		sent request
		want *request // nil: unchanged
	}{
		{"follows the snapshot", request{10, 2, 11, 13, 12}, &request{0, 2, 11, 13, 12}},
		{"overlaps the snapshot", request{7, 2, 8, 13, 12}, &request{0, 2, 11, 13, 12}},
		{"begins at the first entry", request{0, 2, 1, 11, 11}, &request{0, 2, 11, 11, 11}},
		{"commits no entry that it has not compared", request{10, 2, 0, 0, 20}, &request{commit: 10}},
		{"ends within the snapshot", request{5, 2, 6, 8, 20}, &request{}},
		{"comes from a leader that has committed nothing yet", request{5, 1, 6, 8, 0}, &request{}},
		{"follows a stored entry", request{11, 2, 12, 13, 12}, nil},
		{"follows a missing entry", request{15, 2, 16, 17, 12}, nil},
		{"follows another entry than the snapshot's", request{10, 1, 11, 13, 7}, nil},
		{"has another entry than the snapshot's", request{7, 1, 8, 13, 7}, nil},
		{"reuses indexes of the snapshot", request{5, 2, 6, 8, 5}, nil},
	} {
		got, want := build(tt.sent), build(tt.sent)
		if tt.want != nil {
			want = build(*tt.want)
		}
		logAfterSnapshot(t).skipCovered(got)
		if !reflect.DeepEqual(got, want) {
			t.Errorf("a request that %s: got %+v, want %+v", tt.name, got, want)
		}
	}
}

func TestLateSnapshotIsRedundant(t *testing.T) {
	for end, want := range map[logPosition]error{
		{5, 1}:  raftguard.ErrSnapshotRedundant,
		{10, 2}: raftguard.ErrSnapshotRedundant,
		{12, 2}: raftguard.ErrSnapshotRedundant,
		{12, 3}: nil,
		{13, 2}: nil,
	} {
		if err := logAfterSnapshot(t).offer(&raft.InstallSnapshotRequest{LastLogIndex: end.index, LastLogTerm: end.term}); !errors.Is(err, want) {
			t.Errorf("a snapshot at %+v: %v, want %v", end, err, want)
		}
	}
}

// Only a cluster that was restored from old copies can commit these entries.
func TestCommittedEntryThatConflictsWithTheSnapshotIsFatal(t *testing.T) {
	for _, p := range []logPosition{{10, 1}, {10, 3}, {5, 3}} {
		l, failures := logAfterSnapshot(t), 0
		l.fatal = func(error) { failures++ }
		req := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: p.index, PrevLogTerm: p.term, LeaderCommitIndex: p.index}
		l.skipCovered(req)
		err := l.offer(&raft.InstallSnapshotRequest{LastLogIndex: p.index, LastLogTerm: p.term})
		if failures != 2 || req.PrevLogEntry != p.index || err == nil || errors.Is(err, raftguard.ErrSnapshotRedundant) {
			t.Errorf("entry %+v: %d fatal errors, request %+v, snapshot: %v; want both rejected as fatal", p, failures, req, err)
		}
	}
}
