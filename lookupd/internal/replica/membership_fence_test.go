package replica

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"nsqraft/lookupd/internal/peerpb"
)

// delayedRequest returns the context of a request that n has forwarded to the leader, but that has not arrived yet.
func (c *testCluster) delayedRequest(n *testNode) (delayed context.Context) {
	lost := errors.New("timed out")
	err := n.quorum.atLeader(c.t.Context(), nil, func(ctx context.Context, leader peerpb.PeerClient) error {
		sent, _ := metadata.FromOutgoingContext(ctx)
		if slices.Contains(sent.Get(fenceKey), "none") {
			_, err := leader.Remove(ctx, &peerpb.RemoveRequest{Node: "nobody"})
			return err
		}
		delayed = metadata.NewIncomingContext(c.t.Context(), sent)
		return lost
	})
	if !errors.Is(err, lost) {
		c.t.Fatalf("the forwarded request returned %v", err)
	}
	return delayed
}

func TestDelayedMembershipChangeOverridesNoLaterChange(t *testing.T) {
	t.Parallel()
	succeed := func(c *testCluster, err error) {
		c.t.Helper()
		if err != nil {
			c.t.Fatal(err)
		}
	}
	add := func(c *testCluster) {
		_, refusal, err := c.leader().Add(c.t.Context(), "n4:4162")
		if refusal != "" || err != nil {
			c.t.Fatal(refusal, err)
		}
		c.awaitVoter(c.nodes["n4"])
	}
	removeAndWipe := func(c *testCluster) {
		succeed(c, c.leader().Remove(c.t.Context(), "n4"))
		c.kill("n4")
		c.wipe("n4")
	}
	// Each scenario makes a later change, and then returns the result of the delayed request.
	for name, scenario := range map[string]func(c *testCluster, delay func() context.Context) error{
		"removal of a member that was added again": func(c *testCluster, delay func() context.Context) error {
			add(c)
			delayed := delay()
			removeAndWipe(c)
			c.start("n4")
			add(c)
			return c.leader().membership.removeLocally(delayed, "n4")
		},
		"removal of a member that has joined since": func(c *testCluster, delay func() context.Context) error {
			delayed := delay()
			add(c)
			return c.leader().membership.removeLocally(delayed, "n4")
		},
		"addition of a removed member": func(c *testCluster, delay func() context.Context) error {
			add(c)
			delayed := delay()
			removeAndWipe(c)
			c.start("n4")
			_, _, err := c.leader().membership.addLocally(delayed, "n4:4162")
			return err
		},
		"join of a removed member": func(c *testCluster, delay func() context.Context) error {
			delayed, join := delay(), &peerpb.JoinRequest{Node: "n4", Instance: c.nodes["n4"].quorum.instance, Address: "n4:4162"}
			add(c)
			removeAndWipe(c)
			return c.leader().membership.acceptJoin(delayed, join)
		},
		"transfer after a transfer to the leader": func(c *testCluster, delay func() context.Context) error {
			delayed := delay()
			succeed(c, c.followers()[0].Transfer(c.t.Context(), c.leader().id))
			return c.leader().succession.transferOnLeader(delayed, "")
		},
		"transfer at the next leader": func(c *testCluster, delay func() context.Context) error {
			delayed := delay()
			succeed(c, c.followers()[0].Transfer(c.t.Context(), ""))
			time.Sleep(time.Second)
			return c.leader().succession.transferOnLeader(delayed, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inCluster(t, 3, func(t *testing.T, c *testCluster) {
				c.useJoinWait()
				c.start("n4")
				time.Sleep(time.Second)
				err := scenario(c, func() context.Context { return c.delayedRequest(c.followers()[0]) })
				if _, stale := errors.AsType[staleFence](err); !stale {
					t.Errorf("the delayed request returned %v, want a stale fence", err)
				}
			})
		})
	}
}
