package lookupd

import (
	"context"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/replica"
)

// members are three nsqlookupds without their HTTP ports, on a network in memory and a
// clock of their own.
type members struct {
	t   *testing.T
	net *nsqtest.Network
	ids []string
	all map[string]*served
}

const testOverlayLimit = 2000

// served is a member that serves nsqds.
type served struct {
	*replica.Member
	id string
	v1 *v1
	up bool

	store *replica.Storage
	stop  func() // ends the goroutines of v1
}

// inMembers runs story on members that are ready. connect connects an nsqd to one of them.
func inMembers(t *testing.T, story func(t *testing.T, c *members, connect func(member int, in string) *client)) {
	synctest.Test(t, func(t *testing.T) {
		c := &members{t: t, net: nsqtest.NewNetwork(), ids: []string{"n1", "n2", "n3"}, all: make(map[string]*served)}
		defer func() {
			c.net.Heal()
			for _, n := range c.all {
				if n.up {
					c.kill(n.id)
				}
			}
		}()
		for _, id := range c.ids {
			c.start(id)
		}
		for _, n := range c.all {
			n.AwaitReady(10 * time.Second)
		}
		story(t, c, func(member int, in string) *client {
			client := dialV1(t, c.all[c.ids[member]].v1)
			client.say("  V1"+in, 1)
			return client
		})
	})
}

// start starts one of the members, or another one that waits to be taken in.
func (c *members) start(id string) {
	c.t.Helper()
	o := replica.DefaultOptions()
	o.NodeID, o.DataPath = id, "in memory"
	if slices.Contains(c.ids, id) {
		o.InitialCluster = []string{"n1=n1:4162,n2=n2:4162,n3=n3:4162"}
	} else {
		o.Join, o.Fallback = "wait", id+":4162"
	}
	if err := o.Validate(); err != nil {
		c.t.Fatal(err)
	}
	ln, err := c.net.Listen(id + ":4162")
	if err != nil {
		c.t.Fatal(err)
	}
	store := replica.MemoryStorage(id)
	if before := c.all[id]; before != nil {
		store = before.store
	}
	env := replica.Environment{
		Listener: ln,
		Dial:     func(ctx context.Context, addr string) (net.Conn, error) { return c.net.Dial(ctx, id, addr) },
		Store:    store, Fatal: func(err error) { c.t.Errorf("%s gave up: %v", id, err) }, Metrics: replica.NewMetrics(),
	}
	held := new(sessions)
	n, err := replica.Open(o, env, held, hclog.NewNullLogger())
	if err != nil {
		c.t.Fatal(err)
	}
	v := newV1(n, held, newMetrics(), hclog.NewNullLogger(), []byte(welcomeText), 5*time.Minute)
	ctx, stop := context.WithCancel(c.t.Context())
	go v.enableOverlay(n, testOverlayLimit).Run(ctx)
	go v.followDepartures(ctx)
	c.all[id] = &served{Member: n, id: id, v1: v, up: true, store: store, stop: stop}
}

// kill ends a member as SIGKILL does, but for the connections of its nsqds.
func (c *members) kill(id string) {
	c.t.Helper()
	c.all[id].up = false
	c.all[id].stop()
	c.net.Kill(id)
	if err := c.all[id].Close(); err != nil {
		c.t.Errorf("kill %s: %v", id, err)
	}
}

// leader waits for one that a majority confirms.
func (c *members) leader() (leader *served) {
	c.t.Helper()
	c.eventually(10*time.Second, "there is a leader", func() bool {
		for _, n := range c.all {
			if !n.up || !n.Stats().IsLeader {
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

// followers returns the members that live and do not lead, by id.
func (c *members) followers() (all []*served) {
	c.t.Helper()
	leader := c.leader()
	for _, id := range c.ids {
		if n := c.all[id]; n.up && n != leader {
			all = append(all, n)
		}
	}
	return all
}

func (c *members) eventually(limit time.Duration, what string, ok func() bool) {
	c.t.Helper()
	// Many conditions query all members, which is too expensive to do every millisecond. Poll checks
	// once more after its timeout, so the last check is at the limit.
	interval := max(time.Millisecond, limit/500)
	nsqtest.Poll{Timeout: limit - interval, Interval: interval}.Until(c.t, what, ok)
}
