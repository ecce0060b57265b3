package main

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
)

func TestWaitProgressPrintsChangedReasonsAtIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr bytes.Buffer
		progress := newWaitProgress(&console{stderr: &stderr})
		for _, step := range []struct {
			after  time.Duration
			reason string
		}{{0, "brief"}, {firstWaitReport, "first"}, {time.Second, "too soon"}, {time.Minute, "first"}, {0, "second"}} {
			time.Sleep(step.after)
			progress.report(step.reason)
		}
		if want := "waiting: first\nwaiting: second\n"; stderr.String() != want {
			t.Errorf("stderr is %q, want %q", &stderr, want)
		}
	})
}

// An interruptingWriter cancels a command at its first output.
type interruptingWriter struct {
	bytes.Buffer
	cancel context.CancelFunc
}

func (w *interruptingWriter) Write(p []byte) (int, error) {
	w.cancel()
	return w.Buffer.Write(p)
}

func TestClusterWaitShowsTheUnreachableAddressWhileItWaits(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		args := []string{"cluster", "wait", "--members=3"}
		for _, c := range []*clusterinfo.Cluster{
			{NodeID: "n3", Members: []*clusterinfo.Member{}, Waits: "waiting for n1 to form the cluster"},
			{NodeID: "n1", Members: []*clusterinfo.Member{}, Waits: "waiting for n3 at nsq3:4162"},
		} {
			args = append(args, "--lookupd-http-address", serveClusterStatus(t, func(uint64) *clusterinfo.Cluster { return c }))
		}

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		out := &interruptingWriter{cancel: cancel}
		code := runInTest(ctx, t, args, strings.NewReader(""), out, out, noEnvironment)
		const reason = "No cluster yet: waiting for n3 at nsq3:4162.\n"
		if want := "waiting: " + reason + "nsqctl cluster wait: interrupted: " + reason; code != exitFailed || out.String() != want {
			t.Errorf("code %d and output %q, want 1 and %q", code, out, want)
		}
	})
}
