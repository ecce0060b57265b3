package clusterinfo

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/fsutil"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// await returns the current or first later View for which matches returns true.
func await(t *testing.T, p *Poller, what string, matches func(*View) bool) *View {
	t.Helper()
	timeout := time.After(testTimeout)
	for {
		changed := p.Changed()
		if v := p.View(); matches(v) {
			return v
		}
		select {
		case <-changed:
		case <-timeout:
			t.Fatalf("%s: not in the View after %v", what, testTimeout)
		}
	}
}

// The View follows a small cluster of real nsqraft daemons through a series of actions.
func TestViewFollowsRealDaemons(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		one, two := nsqdtest.Start(t, l.TCP), nsqdtest.Start(t, l.TCP)
		c := newClient(t)
		p := NewPoller(c, PollerOptions{Lookupds: []string{l.HTTP}, Interval: 20 * time.Millisecond, Timeout: testTimeout}, hclog.NewNullLogger())
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			p.Run(ctx)
		}()
		defer func() {
			cancel()
			<-done
		}()

		v := await(t, p, "two nsqds", func(v *View) bool {
			return len(v.Nodes) == 2 && v.Nodes[0].State == Up && v.Nodes[1].State == Up
		})
		if cluster, from := v.Cluster(); cluster == nil || from.Version == "" || from.Index == 0 || from.StaleMS < 0 {
			t.Errorf("the nsqlookupd has %+v, %+v; want a cluster, a version and an index", cluster, from)
		}
		if n := v.Node(one.HTTP); n.TCPAddress() != one.TCP || n.Stats.Health != "OK" || n.Stats.Memory == nil {
			t.Errorf("the nsqd is %+v, want its TCP address, health and memory statistics", n)
		}
		if _, err := fsutil.FreeSpace(t.TempDir()); err == nil {
			await(t, p, "the free space", func(v *View) bool { return v.Nodes[0].DiskFreeBytes > 0 })
		}

		both := Targets{Lookupds: []string{l.HTTP}, NSQDs: []string{one.HTTP, two.HTTP}}
		must := func(results []Result) {
			t.Helper()
			if failed := failures(results); failed != nil {
				t.Fatal(failed)
			}
		}
		must(c.CreateChannel(t.Context(), both, "t", "c"))
		must(c.CreateTopic(t.Context(), Targets{Lookupds: both.Lookupds}, "inactive"))
		for range 3 {
			if err := c.Publish(t.Context(), one.HTTP, "t", []byte("x"), 0); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Publish(t.Context(), two.HTTP, "t", []byte("later"), time.Hour); err != nil {
			t.Fatal(err)
		}
		must(c.Pause(t.Context(), Targets{NSQDs: []string{two.HTTP}}, "t", "c", true))
		await(t, p, "the published messages", func(v *View) bool {
			topic := v.Topic("t")
			return topic != nil && topic.Registered && len(topic.Nodes) == 2 && topic.Channel("c") != nil &&
				topic.Channel("c").Depth == 3 && topic.Channel("c").Deferred == 1 && topic.Channel("c").PausedOn == 1
		})
		await(t, p, "the inactive topic", func(v *View) bool {
			topic := v.Topic("inactive")
			return topic != nil && topic.Inactive() && topic.Registered
		})

		// Refresh immediately shows the registry-only channels of the named topic.
		for _, change := range []struct {
			act      func(context.Context, Targets, string, string) []Result
			channels int
		}{{c.CreateChannel, 1}, {c.DeleteChannel, 0}} {
			must(change.act(t.Context(), Targets{Lookupds: both.Lookupds}, "inactive", "c"))
			if err := p.Refresh(t.Context(), "inactive"); err != nil {
				t.Fatal(err)
			}
			if got := p.View().Topic("inactive").Channels; len(got) != change.channels {
				t.Errorf("%d channels of the inactive topic, want %d", len(got), change.channels)
			}
		}

		must(c.Empty(t.Context(), both, "t", "c"))
		if err := p.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		if ch := p.View().Topic("t").Channel("c"); ch.Depth != 0 || ch.Deferred != 0 {
			t.Errorf("the emptied channel is %+v, want no messages", ch)
		}
		for _, on := range p.View().Topic("t").Channel("c").Nodes {
			if on.Stats.Finished() != 0 || on.Stats.Departed() == 0 {
				t.Errorf("emptied on %s: %d finished and %d departed, want only departed messages", on.Node.Address, on.Stats.Finished(), on.Stats.Departed())
			}
		}

		must(c.Tombstone(t.Context(), both.Lookupds, two.HTTP, "t"))
		must(c.DeleteTopic(t.Context(), both, "t")) // the tombstone has already deleted it on the second nsqd
		must(c.DeleteTopic(t.Context(), both, "t"))
		await(t, p, "the deletion of t", func(v *View) bool { return v.Topic("t") == nil })

		if err := c.Drain(t.Context(), one.HTTP); err != nil {
			t.Fatal(err)
		}
		await(t, p, "the drain", func(v *View) bool { return v.Node(one.HTTP).State == Draining })
		two.Close()
		await(t, p, "the exit of the second nsqd", func(v *View) bool {
			n := v.Node(two.HTTP)
			return n.State == Down && !n.GoneSince.IsZero()
		})
		if err := c.SnapshotMember(t.Context(), two.HTTP); err == nil || errors.Is(err, ErrNotClustered) {
			t.Errorf("a snapshot request to a closed port returned %v, want a connection error", err)
		}
	})
}
