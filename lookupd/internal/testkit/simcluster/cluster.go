// Package simcluster runs nsqlookupd's members with their sessions, overlay and HTTP API inside a
// synctest bubble. It imports the front ends, so only their external tests can use it.
package simcluster

import (
	"context"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/session"
	"nsqraft/lookupd/internal/testkit"
)

// OverlayLimit is the maximum number of entries in each member's overlay.
const OverlayLimit = 2000

// A Cluster is three members on an in-memory network.
type Cluster struct {
	Net     *nsqtest.Network
	IDs     []string           // of the initial members
	Members map[string]*Member // by ID; delete an entry to lose that member's disk

	t *testing.T
}

// A Member is a Raft member with its front ends.
type Member struct {
	*replica.Member
	*FrontEnds
	ID string
	Up bool

	env  replica.Environment // its Store survives a restart
	stop func()              // ends the goroutines of the front ends
}

// Run runs scenario on a cluster whose members are ready.
func Run(t *testing.T, scenario func(*testing.T, *Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &Cluster{t: t, Net: nsqtest.NewNetwork(), IDs: []string{"n1", "n2", "n3"}, Members: make(map[string]*Member)}
		defer func() {
			c.Net.Heal()
			for _, n := range c.Members {
				if n.Up {
					c.Kill(n.ID)
				}
			}
		}()
		for _, id := range c.IDs {
			c.Start(id)
		}
		for _, n := range c.Members {
			n.AwaitReady(10 * time.Second)
		}
		scenario(t, c)
	})
}

// RunSettled is Run for a cluster whose members have a leader and know each other's command sets.
func RunSettled(t *testing.T, scenario func(*testing.T, *Cluster)) {
	Run(t, func(t *testing.T, c *Cluster) {
		c.Leader()
		time.Sleep(time.Second)
		scenario(t, c)
	})
}

// Connect connects to the member with that position in IDs, sends the magic and one command, and
// waits for the reply.
func (c *Cluster) Connect(member int, command string) *testkit.Conn {
	c.t.Helper()
	conn := c.Members[c.IDs[member]].Dial()
	conn.Exchange("  V1"+command, 1)
	return conn
}

// Start starts or restarts a member. If id is not in IDs, the member waits to be added.
func (c *Cluster) Start(id string) {
	c.t.Helper()
	o := replica.DefaultOptions()
	o.NodeID, o.DataPath = id, "in memory"
	if slices.Contains(c.IDs, id) {
		o.InitialCluster = []string{"n1=n1:4162,n2=n2:4162,n3=n3:4162"}
	} else {
		o.Join, o.Fallback = "wait", id+":4162"
	}
	if err := o.Validate(); err != nil {
		c.t.Fatal(err)
	}

	ln, err := c.Net.Listen(id + ":4162")
	if err != nil {
		c.t.Fatal(err)
	}
	store := replica.MemoryStorage(id)
	if before := c.Members[id]; before != nil {
		store = before.env.Store
	}
	env := replica.Environment{
		Listener: ln,
		TCP:      id + ":4160",
		Dial:     func(ctx context.Context, addr string) (net.Conn, error) { return c.Net.Dial(ctx, id, addr) },
		Store:    store, Fatal: func(err error) { c.t.Errorf("%s failed: %v", id, err) }, Metrics: replica.NewMetrics(),
		CheckHost: func(context.Context, net.Addr) error { return nil },
	}

	table := new(session.Table)
	n, err := replica.Open(o, env, table, hclog.NewNullLogger())
	if err != nil {
		c.t.Fatal(err)
	}

	f := newFrontEnds(c.t, n, n, n.Membership, table, n.Waiting())
	ctx, stop := context.WithCancel(c.t.Context())
	go f.sessions.EnableOverlay(n, OverlayLimit).Run(ctx)
	go f.sessions.Run(ctx, f.Maintenance.Step)
	c.Members[id] = &Member{Member: n, FrontEnds: f, ID: id, Up: true, env: env, stop: stop}
}

// Kill stops a member as SIGKILL does, except that the connections of its nsqds stay open.
func (c *Cluster) Kill(id string) {
	c.t.Helper()
	c.Members[id].Up = false
	c.Members[id].stop()
	c.Net.Kill(id)
	if err := c.Members[id].Close(); err != nil {
		c.t.Errorf("kill %s: %v", id, err)
	}
}

// Leader waits for a leader that a quorum confirms.
func (c *Cluster) Leader() (leader *Member) {
	c.t.Helper()
	c.Eventually(10*time.Second, "there is a leader", func() bool {
		for _, n := range c.Members {
			if !n.Up || !n.Stats().IsLeader {
				continue
			}
			if _, err := n.Consistent(c.t.Context()); err == nil && n.Stats().IsLeader {
				leader = n
				return true
			}
		}
		return false
	})
	return leader
}

// Followers returns the running members other than the leader, ordered by ID.
func (c *Cluster) Followers() (all []*Member) {
	c.t.Helper()
	leader := c.Leader()
	for _, id := range c.IDs {
		if n := c.Members[id]; n.Up && n != leader {
			all = append(all, n)
		}
	}
	return all
}

// Eventually stops the test unless ok returns true within limit.
func (c *Cluster) Eventually(limit time.Duration, what string, ok func() bool) {
	c.t.Helper()
	// Many conditions query all members, which is too expensive to do every millisecond. Poll checks
	// once more after its timeout, so the last check is at the limit.
	interval := max(time.Millisecond, limit/500)
	nsqtest.Poll{Timeout: limit - interval, Interval: interval}.Until(c.t, what, ok)
}

// KillOthers kills all members except survivor.
func (c *Cluster) KillOthers(survivor *Member) {
	for _, id := range c.IDs {
		if id != survivor.ID && c.Members[id].Up {
			c.Kill(id)
		}
	}
}

// RestoreQuorum heals the network and restarts the members that are down.
func (c *Cluster) RestoreQuorum() {
	c.Net.Heal()
	for _, id := range c.IDs {
		if !c.Members[id].Up {
			c.Start(id)
		}
	}
}
