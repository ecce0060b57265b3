package replica

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/lookupd/internal/replica/internal/storage"
)

// reads returns the reads of member n1, with an empty local registry.
func (f *fakeRaft) reads() *reads {
	return &reads{
		quorum: f.quorum(), local: newLocalRegistry(time.Minute, time.Now(), nil), store: storage.Memory("n1"),
		acked: func() uint64 { return 0 }, departed: func() string { return "" }, serveStaleAfter: 10 * time.Second, started: time.Now(), log: hclog.NewNullLogger(),
	}
}

func TestLeaderConfirmsReadsOnlyAfterTheFirstEntryOfItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeRaft()
		r := f.reads()
		f.commit = 42
		if _, err := r.sharedConfirm(t.Context()); !errors.Is(err, ErrNotLeader) {
			t.Errorf("before the first entry of its term: %v, want ErrNotLeader", err)
		}
		r.beginTerm(7)
		if index, err := r.sharedConfirm(t.Context()); index != 42 || err != nil {
			t.Errorf("after the first entry: %d, %v, want 42", index, err)
		}
		r.endTerm(7)
		if _, err := r.sharedConfirm(t.Context()); !errors.Is(err, ErrNotLeader) {
			t.Errorf("when the term is over: %v, want ErrNotLeader", err)
		}
	})
}

func TestWaitingReadsShareOneRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rounds readRounds
		began := uint64(0)
		confirm := func(context.Context) (uint64, error) {
			began++
			round := began
			time.Sleep(10 * time.Millisecond)
			return round, nil
		}
		got := make(chan uint64, 10)
		read := func() {
			round, _ := rounds.do(t.Context(), confirm)
			got <- round
		}
		go read()
		synctest.Wait()
		for range 9 { // too late for the first round, which may have read its index already
			go read()
		}
		time.Sleep(time.Second)
		if first := <-got; first != 1 {
			t.Errorf("the first read used round %d, want 1", first)
		}
		for range 9 {
			if round := <-got; round != 2 {
				t.Errorf("a read that arrived during the first round used round %d, want 2", round)
			}
		}
	})
}

func TestFreshnessIsTheNewestProbeWhoseIndexIsApplied(t *testing.T) {
	var c freshnessClock
	begun := time.Now()
	at := func(d time.Duration) time.Time { return begun.Add(d) }
	c.recordProbe(at(1), 10, 5)
	c.recordProbe(at(2), 20, 5)
	for _, tt := range []struct {
		index uint64
		want  time.Time
	}{{9, time.Time{}}, {10, at(1)}, {19, at(1)}, {20, at(2)}} {
		if got := c.upTo(tt.index); !got.Equal(tt.want) {
			t.Errorf("at index %d: fresh as of %v, want %v", tt.index, got, tt.want)
		}
	}
}

func TestElectionsDoNotCountAsLag(t *testing.T) {
	for _, tt := range []struct {
		name          string
		before, after int // renewals that the old and the new leader answer
		want          bool
	}{
		{"the new leader has not answered", 1, 0, false},
		{"the new leader has just answered", 1, 1, false},
		{"behind the new leader for 3 s", 1, 30, true},
		{"behind each leader for 1.5 s", 15, 15, true},
		{"behind the old leader for 3 s", 30, 0, true},
		{"the list of probes is full", 2 * maxProbes, 1, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeRaft()
			f.state, f.leader = 0, "n2/b"
			r := f.reads()
			fallBehind := func(renewals int) {
				for range renewals {
					r.recordRenewal(time.Now(), 42, 0)
					time.Sleep(renewEvery)
				}
			}

			fallBehind(tt.before)
			time.Sleep(2 * maxLag)
			f.term, f.leader = f.term+1, "n3/c"
			fallBehind(tt.after)

			if got := r.lagging(); got != tt.want {
				t.Errorf("%s: lagging is %t, want %t", tt.name, got, tt.want)
			}
		})
	}
}

func TestDepartedMemberIsNeverReady(t *testing.T) {
	f := newFakeRaft()
	r := f.reads()
	r.departed = func() string { return removedByRequest }
	r.open()
	if _, err := r.readable(t.Context()); !errors.Is(err, ErrNotReady) {
		t.Errorf("got %v, want ErrNotReady", err)
	}
}

func TestStoredStateIsServedAfterADelayWithoutALeader(t *testing.T) {
	for _, wasReady := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeRaft()
			f.state, f.leader = 0, ""
			r := f.reads()
			setIdentity(r.store, func(id *storage.Identity) { id.WasReady = wasReady })
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			go r.becomeReady(ctx)
			time.Sleep(r.serveStaleAfter - time.Millisecond)
			if r.ready.Load() {
				t.Errorf("WasReady %t: the member is ready before serveStaleAfter", wasReady)
			}
			time.Sleep(2 * time.Millisecond)
			if r.ready.Load() != wasReady {
				t.Errorf("WasReady %t: ready is %t after %v, want %t", wasReady, r.ready.Load(), r.serveStaleAfter, wasReady)
			}
		})
	}
}

func TestStaleReadsWaitOnlyForAWorkingLeader(t *testing.T) {
	for _, working := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeRaft()
			f.state, f.leader = 0, "n2/b"
			r := f.reads()
			setIdentity(r.store, func(id *storage.Identity) { id.WasReady = true })
			go r.becomeReady(t.Context())
			for range 11 {
				if working {
					r.recordRenewal(time.Now(), 42, 0)
				}
				time.Sleep(time.Second)
			}
			if r.ready.Load() == working {
				t.Errorf("leader answers renewals: %t; serves its stored state: %t, want %t", working, r.ready.Load(), !working)
			}
		})
	}
}

func TestStartingMemberReturnsItsStoredState(t *testing.T) {
	r := newFakeRaft().reads()
	want := func(state string, stored bool) {
		t.Helper()
		if v, err := r.readable(t.Context()); !errors.Is(err, ErrNotReady) || (v != nil) != stored {
			t.Errorf("%s: has a view: %t, %v; want %t, ErrNotReady", state, v != nil, err, stored)
		}
	}
	want("not joined", false)
	r.store.SetClusterID("c")
	want("starting", true)
	r.departed = func() string { return removedByRequest }
	want("removed", false)
}
