package drill

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

// A watchedCluster is a fakeCluster that reports unexpected process exits.
type watchedCluster struct {
	*fakeCluster
	ended []env.Exit
}

func (w *watchedCluster) Ended() []env.Exit {
	all := w.ended
	w.ended = nil
	return all
}

// Unexpected exits are recorded with their time and are violations. Their number and log size are
// limited.
func TestUnexpectedExitsAreRecorded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		w := &watchedCluster{fakeCluster: m}
		m.onBegin = func(f env.Fault) {
			m.onBegin = nil
			if f.Kind != env.Kill {
				t.Errorf("first fault %s, want a kill", f)
			}
			for range maxExits + 1 {
				w.ended = append(w.ended, env.Exit{At: time.Now(), Name: "nsqd1", How: "exit status 2", LogEnd: strings.Repeat("x", maxLogEnd) + "\npanic: no"})
			}
		}
		run, err := run(context.Background(), w, m.wired(Options{Drills: []string{"leader-kill"}, Seed: 1, Dir: t.TempDir()}), m, func(r *history.Recorder) load {
			m.rec = r
			return m
		})
		if err != nil {
			t.Fatal(err)
		}
		h := run.Header
		if !h.Watched || len(h.Exits) != maxExits {
			t.Fatalf("watched %v with %d exits, want true with %d", h.Watched, len(h.Exits), maxExits)
		}
		if x := h.Exits[0]; x.At != run.Faults[0].Begin || x.Node != "nsqd1" || len(x.LogEnd) != maxLogEnd {
			t.Errorf("first exit: at %s, node %s, %d bytes of log; want %s, nsqd1, %d", x.At, x.Node, len(x.LogEnd), run.Faults[0].Begin, maxLogEnd)
		}
		c := claimOf(t, run, "cluster/no-process-ends-by-itself")
		if c.Status != history.Violated || !strings.HasSuffix(c.Violations[0], "panic: no") {
			t.Errorf("result %+v, want a violation that ends with the panic", c)
		}
	})
}

// No exits are recorded for an environment that cannot observe them.
func TestExitsAreNotRecordedWithoutAWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if h := newFakeCluster().must(t, Options{Drills: []string{"leader-kill"}, Seed: 1}).Header; h.Watched || h.Exits != nil {
			t.Errorf("watched %v with exits %v, want false and none", h.Watched, h.Exits)
		}
	})
}
