package timing

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

const (
	takeoverAfter = 5 * time.Second
	// failoverLimit bounds the time from a fault until the replica has delivered the backlog.
	failoverLimit = 10 * time.Second
	backlog       = 100
)

// A replicatedPair is a primary with a backlog in orders/c, its replica and their registry. The
// primary reaches the others through links that can be cut.
type replicatedPair struct {
	registry         *harness.Cluster
	primary, replica *harness.NSQD
	toReplica        *harness.Link
	toRegistry       []*harness.Link // to a member's TCP and HTTP addresses
}

func startReplicatedPair(t *testing.T) *replicatedPair {
	t.Helper()
	p := &replicatedPair{registry: harness.NewCluster(t, func(string) string { return harness.MemoryDir(t) }, harness.ProductionTiming)}
	// An nsqd sends its HTTP requests to the address that a member advertises. The primary therefore
	// has the first member to itself, which advertises another loopback address, where the links listen.
	const linkHost = "127.0.0.2"
	member := p.registry.Nodes[0]
	member.Args = member.With("--broadcast-address=" + linkHost)
	for _, addr := range []string{member.TCP, member.HTTP} {
		p.toRegistry = append(p.toRegistry, harness.StartLinkAt(t, linkHost+":"+harness.PortOf(addr), addr))
	}
	for _, n := range p.registry.Nodes {
		n.MustStart()
	}
	p.registry.WaitReady(p.registry.Nodes...)
	tcp := harness.FreeAddr(t)
	p.toReplica = harness.StartLink(t, tcp)
	p.replica = harness.StartNSQDWith(t, "ours", []string{
		"--data-path=" + harness.MemoryDir(t), "--tcp-address=" + tcp, "--broadcast-tcp-port=" + harness.PortOf(p.toReplica.Addr),
	}, harness.TCPAddrs(p.registry.Nodes[1:])...)
	p.replica.TCP = tcp
	p.primary = harness.StartNSQDWith(t, "ours", []string{
		"--data-path=" + harness.MemoryDir(t), "--copies=2", "--takeover-after=" + takeoverAfter.String(),
		harness.NoFallback, // a fallback would bypass the links
	}, p.toRegistry[0].Addr)
	p.primary.CreateQueues("orders/c")
	harness.Eventually(t, harness.ReadyTimeout, "the replica is in sync", p.primary.ReportsReplication("Own:{Complete:true"))
	for i := range backlog {
		p.primary.Publish("orders", fmt.Sprint(i))
	}
	return p
}

func (p *replicatedPair) freeze() { p.primary.Halt() }

func (p *replicatedPair) partition() {
	p.toReplica.Cut()
	for _, link := range p.toRegistry {
		link.Cut()
	}
}

// TestFailoverTime applies one fault to each of several primaries with --takeover-after=5s. The
// scenarios only wait, so they run at the same time, once all of their processes have started.
func TestFailoverTime(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	scenarios := map[string]struct {
		fault     func(*replicatedPair)
		failsOver bool
	}{
		"kill":                            {func(p *replicatedPair) { p.primary.Kill() }, true},
		"freeze":                          {(*replicatedPair).freeze, true},
		"partition":                       {(*replicatedPair).partition, true},
		"partition from the replica only": {func(p *replicatedPair) { p.toReplica.Cut() }, false},
		"partition without a quorum": {func(p *replicatedPair) {
			p.registry.Nodes[0].Kill()
			p.registry.Nodes[2].Kill()
			p.partition()
		}, false},
	}
	var starting, running sync.WaitGroup
	starting.Add(len(scenarios))
	for name, c := range scenarios {
		running.Go(func() {
			started := sync.OnceFunc(starting.Done)
			defer started() // if the subtest fails early or is not selected
			t.Run(name, func(t *testing.T) {
				p := startReplicatedPair(t)
				started()
				starting.Wait()
				begun := time.Now()
				c.fault(p)
				got := harness.Consume(t, p.replica.TCP, "orders", "c", backlog, failoverLimit+2*time.Second)
				took := time.Since(begun).Round(time.Millisecond)
				switch {
				case !c.failsOver && len(got) > 0:
					t.Errorf("the replica has delivered %d messages after %v, want no failover", len(got), took)
				case !c.failsOver:
					if own := harness.Consume(t, p.primary.TCP, "orders", "c", backlog, harness.ReplyTimeout); len(own) != backlog {
						t.Errorf("the primary has delivered %d of its %d messages", len(own), backlog)
					}
				case len(got) != backlog || took > failoverLimit:
					t.Errorf("the replica has delivered %d of %d messages after %v, want all within %v", len(got), backlog, took, failoverLimit)
				case took < takeoverAfter-time.Second: // the delay counts from the last heartbeat
					t.Errorf("the failover has ended after %v, before --takeover-after", took)
				default:
					t.Logf("the replica has delivered the backlog after %v", took)
				}
			})
		})
	}
	running.Wait()
}
