package drill

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

var _ localCluster = (*env.Processes)(nil)

// A fakeLocal is a fakeCluster that is a localCluster.
type fakeLocal struct {
	*fakeCluster
	ownSnapshots bool        // no member installs the snapshot of another
	omits        func() bool // whether lookups omit the nsqd; may be nil
	sent         uint64
}

func (l *fakeLocal) BytesSent(_, _ string) uint64 {
	l.sent += 1000
	return l.sent
}

// Begin verifies no fault on a wiped member, because nothing crosses the proxy of a stopped process.
func (l *fakeLocal) Begin(ctx context.Context, f env.Fault) (bool, error) {
	stopped := slices.ContainsFunc(l.broken, func(active env.Fault) bool { return active.Kind == env.Wipe })
	_, err := l.fakeCluster.Begin(ctx, f)
	return !stopped, err
}

func (l *fakeLocal) Cluster(ctx context.Context, node string) (*clusterinfo.Cluster, error) {
	c, err := l.fakeCluster.Cluster(ctx, node)
	if err == nil && l.ownSnapshots {
		for i, m := range c.Members {
			m.SnapshotIndex += uint64(i)
		}
	}
	return c, err
}

func (l *fakeLocal) AwaitProducers(ctx context.Context, _, _ string, want func([]string) bool) error {
	listed := []string{"p:1"}
	if l.omits != nil && l.omits() {
		listed = nil
	}
	if !want(listed) {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (l *fakeLocal) runDrill(t *testing.T, name string) *history.Run {
	t.Helper()
	got, err := run(t.Context(), l, l.wired(Options{Drills: []string{name}, Dir: t.TempDir()}), l, func(r *history.Recorder) load {
		l.rec = r
		return l
	})
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func TestSnapshotDrillsVerifyTheirFaultsAndTheSnapshot(t *testing.T) {
	for _, name := range []string{"thin-link", "far-node", "slow-disk", "snapshot-interrupted"} {
		synctest.Test(t, func(t *testing.T) {
			got := (&fakeLocal{fakeCluster: newFakeCluster()}).runDrill(t, name)
			if len(got.Header.Failed) > 0 || slices.ContainsFunc(got.Faults, func(f history.Fault) bool { return !f.Verified }) {
				t.Errorf("%s: failures %q and faults %+v, want only verified faults", name, got.Header.Failed, got.Faults)
			}
			failed := (&fakeLocal{fakeCluster: newFakeCluster(), ownSnapshots: true}).runDrill(t, name).Header.Failed
			if len(failed) != 1 || !strings.HasSuffix(failed[0], "has installed no snapshot") {
				t.Errorf("%s without a transfer: failures %q, want the missing snapshot", name, failed)
			}
		})
	}
}

func TestLeaderIsPartitionedOnlyOnceItSendsTheSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &fakeLocal{fakeCluster: newFakeCluster()}
		var sent uint64
		l.onBegin = func(env.Fault) { sent = l.sent }
		l.runDrill(t, "snapshot-interrupted")
		if last := l.begun[len(l.begun)-1]; last != "isolate n1" || sent < interruptAfter {
			t.Errorf("the last fault is %s after %d bytes, want isolate n1 after %d", last, sent, interruptAfter)
		}
	})
}

func TestSingleAddressDetectsAnOmittedNSQDAndRestoresItsAddresses(t *testing.T) {
	for name, tt := range map[string]struct {
		whileDown, afterwards bool
		want                  history.Status
	}{
		"always listed":     {false, false, history.Holds},
		"no fallback":       {true, false, history.Missed},
		"gap at the return": {false, true, history.Missed},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := &fakeLocal{fakeCluster: newFakeCluster()}
			l.omits = func() bool {
				return (tt.whileDown && len(l.broken) > 0) || (tt.afterwards && len(l.begun) > len(l.broken))
			}
			got := l.runDrill(t, "single-address")
			if c := claimOf(t, got, "available/discovery"); c.Status != tt.want {
				t.Errorf("%s: %+v, want %s", name, c, tt.want)
			}
			if want := []string{got.Faults[0].Target, "n1,n2,n3"}; !slices.Equal(l.lookupds, want) {
				t.Errorf("%s: the nsqd was configured with %q, want %q", name, l.lookupds, want)
			}
		})
	}
}

func TestLocalDrillsAreSkippedOnOtherClusters(t *testing.T) {
	for _, name := range []string{"single-address", "snapshot-interrupted", "new-topics"} {
		if missing(newFakeCluster(), Named(name), Options{}) == "" {
			t.Errorf("%s runs on a cluster that nsqdrill did not start", name)
		}
	}
}
