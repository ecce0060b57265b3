//go:build system

package env

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// These tests mount file systems, or verify a fault by the real time that passes.

// Disk faults on the leader's log that are injected with strace do not require root.
func TestStraceDiskFaults(t *testing.T) {
	t.Parallel()
	e := startProcesses(t, nil)
	if why := e.Missing(SlowFsync); why != "" {
		t.Skip(why)
	}
	_, leader := follower(t, e)
	var writer sync.WaitGroup
	defer writer.Wait()
	stop := make(chan struct{})
	defer close(stop)
	writer.Go(func() { // generates log writes
		for {
			select {
			case <-stop:
				return
			case <-time.After(5 * time.Millisecond):
				e.cluster.Ask(t.Context(), e.cluster.Process(leader), "POST", "/topic/delete?topic=nothing")
			}
		}
	})
	for _, f := range []Fault{
		{Kind: SlowFsync, Targets: []string{leader}, Amount: 50 * time.Millisecond},
		{Kind: DiskHang, Targets: []string{leader}},
		{Kind: DiskFull, Targets: []string{leader}},
	} {
		begin(t, e, f)
		end(t, e, f)
	}
	if _, err := e.Begin(t.Context(), Fault{Kind: DiskFull, Targets: []string{"nsqd1"}}); err == nil || !strings.Contains(err.Error(), "requires root") {
		t.Errorf("disk fault on an nsqd: error %v, want \"requires root\"", err)
	}
}

func TestVolumeDiskFaults(t *testing.T) {
	t.Parallel()
	e := startProcesses(t, func(o *ProcessesOptions) { o.NoDisks = false })
	if e.noDisks != "" {
		t.Skip(e.noDisks)
	}
	for _, f := range []Fault{
		{Kind: DiskFull, Targets: []string{"n1"}},
		{Kind: DiskFull, Targets: []string{"nsqd1"}},
		{Kind: DiskHang, Targets: []string{"n2"}},
		{Kind: PowerCut, Targets: []string{"n1", "n2", "n3"}},
		{Kind: Wipe, Targets: []string{"n2"}},
	} {
		begin(t, e, f)
		end(t, e, f)
		write(t, e, "n1")
	}
	dir := e.opts.Dir
	must(t, e.Close())
	left, err := filepath.Glob(filepath.Join(dir, "*.disk"))
	must(t, err)
	mounts, err := os.ReadFile("/proc/self/mounts")
	must(t, err)
	if len(left) > 0 || strings.Contains(string(mounts), dir) {
		t.Errorf("want no disk images and no mounts; images %q, mounts:\n%s", left, mounts)
	}
}

func TestCloseSucceedsWithActiveDiskFaults(t *testing.T) {
	t.Parallel()
	// Without a quorum, n3 never becomes ready, so Close would wait for all of MinTimeout.
	e := startProcesses(t, func(o *ProcessesOptions) { o.NoDisks, o.MinTimeout = false, 10*time.Second })
	if e.noDisks != "" {
		t.Skip(e.noDisks)
	}
	begin(t, e, Fault{Kind: Pause, Targets: []string{"n1"}})
	begin(t, e, Fault{Kind: Isolate, Targets: []string{"n2"}})
	begin(t, e, Fault{Kind: DiskHang, Targets: []string{"n3"}})
	begin(t, e, Fault{Kind: DiskFull, Targets: []string{"nsqd1"}})
}

// The wall clock of the target jumps forward or backward. Other processes are unaffected.
func TestClockJump(t *testing.T) {
	t.Parallel()
	e := startProcesses(t, nil)
	if why := e.Missing(ClockJump); why != "" {
		t.Skip(why)
	}
	for _, f := range []Fault{
		{Kind: ClockJump, Targets: []string{"n1"}, Amount: time.Hour},
		{Kind: ClockJump, Targets: []string{"n2", "nsqd1"}, Amount: -time.Hour},
		{Kind: LateClock, Targets: []string{"n3"}, Amount: -time.Hour},
	} {
		begin(t, e, f)
		if f.Targets[0] == "n1" {
			if off, err := clockOf(t.Context(), nodeOf(e.cluster.Process("n2"))); err != nil || off.Abs() > time.Minute {
				t.Errorf("the clock of n2 is off by %v (error %v), want at most 1m", off, err)
			}
		}
		must(t, e.cluster.Write(waitContext(t), e.cluster.Process("n1")))
		end(t, e, f)
		for _, name := range f.Targets {
			if off, err := clockOf(t.Context(), nodeOf(e.cluster.Process(name))); err != nil || off.Abs() > time.Minute {
				t.Errorf("after the fault, the clock of %s is off by %v (error %v), want at most 1m", name, off, err)
			}
		}
	}
	if ended := e.Ended(); len(ended) > 0 {
		t.Errorf("unexpected exits: %+v", ended)
	}
}
