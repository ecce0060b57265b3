package harness

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// ReadyTimeout limits the wait for a cluster to start or for a member to rejoin. It is long because
// the machine may be busy. Other tests measure the actual times.
const ReadyTimeout = time.Minute

// A Node is one nsqlookupd of a cluster.
type Node struct {
	*Process
	ID   string
	TCP  string // address for nsqd registrations
	HTTP string // address of the HTTP API
	Raft string // address for the other members
	Data string // data path
}

// A Cluster is a set of nsqraft nsqlookupds, usually three. With -against=stock, NewCluster uses
// independent upstream nsqlookupds, which have no leader and are ready once they respond to /ping.
type Cluster struct {
	T     testing.TB
	Nodes []*Node
}

// StartCluster starts three nodes with the given additional flags and waits until all are ready.
func StartCluster(t testing.TB, flags ...string) *Cluster {
	t.Helper()
	c := NewCluster(t, func(id string) string { return filepath.Join(t.TempDir(), id) }, flags...)
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	return c
}

// NewCluster prepares three nodes without starting them. dataPath returns the data path for a node
// ID. The nodes have tolerant Raft timing unless flags include ProductionTiming. With
// -against=stock, dataPath and flags are ignored.
func NewCluster(t testing.TB, dataPath func(id string) string, flags ...string) *Cluster {
	t.Helper()
	c := &Cluster{T: t}
	var members []string
	for i := range 3 {
		n := &Node{ID: fmt.Sprintf("n%d", i+1), TCP: FreeAddr(t), HTTP: FreeAddr(t), Raft: FreeAddr(t)}
		c.Nodes = append(c.Nodes, n)
		members = append(members, n.ID+"="+n.Raft)
	}
	for _, n := range c.Nodes {
		bin := UpstreamBin("nsqlookupd")
		args := []string{"--tcp-address=" + n.TCP, "--http-address=" + n.HTTP, "--broadcast-address=127.0.0.1"}
		if *Against == "ours" {
			bin = NSQRaftBin("nsqlookupd")
			n.Data = dataPath(n.ID)
			args = append(args,
				"--data-path="+n.Data,
				"--node-id="+n.ID,
				"--raft-address="+n.Raft,
				"--initial-cluster="+strings.Join(members, ","))
			args = append(args, MemberFlags(flags...)...)
		}
		n.Process = NewProcess(t, n.ID, bin, args...)
	}
	return c
}

// WaitReady waits up to ReadyTimeout for each of nodes to be ready, that is, to be a member that
// has caught up.
func (c *Cluster) WaitReady(nodes ...*Node) {
	c.T.Helper()
	for _, n := range nodes {
		Eventually(c.T, ReadyTimeout, n.ID+" ready", n.Ready)
	}
}

// Ready returns an error unless the node is running and /readyz responds with status 200. With
// -against=stock, HandlesSignals replaces /readyz.
func (n *Node) Ready() error {
	if err := n.Alive(); err != nil {
		return err
	}
	if *Against == "stock" {
		return HandlesSignals(n.Bin, n.HTTP)
	}
	a, err := Request("GET", n.HTTP, "/readyz", "")
	if err == nil && a.Status != http.StatusOK {
		err = fmt.Errorf("/readyz: status %d: %s", a.Status, a.Body)
	}
	return err
}

// A Membership holds the fields of the /cluster response that the tests use.
type Membership struct {
	NodeID           string `json:"node_id"`
	Leader           string `json:"leader"` // node ID; "": no leader
	Role             string `json:"role"`
	Term             uint64 `json:"term"`
	AppliedIndex     uint64 `json:"applied_index"`
	RegistryHash     string `json:"registry_hash"`
	FailureTolerance int    `json:"failure_tolerance"`
	Members          []struct {
		ID      string `json:"id"`
		Voter   bool   `json:"voter"`
		Healthy bool   `json:"healthy"`
	} `json:"members"`
}

// Membership asks one node for its view of the cluster.
func (n *Node) Membership() (Membership, error) {
	var m Membership
	err := Get(n.HTTP, "/cluster", &m)
	return m, err
}

// Leader waits until all running nodes report the same running node as leader, and returns it.
func (c *Cluster) Leader() *Node {
	c.T.Helper()
	return c.LeaderOf(c.Running()...)
}

// LeaderOf waits until all of nodes report the same leader, which must be one of nodes, and returns
// it. It fails the test with -against=stock.
func (c *Cluster) LeaderOf(nodes ...*Node) *Node {
	c.T.Helper()
	if *Against == "stock" {
		c.T.Fatal("upstream nsqlookupds have no leader")
	}
	var leader *Node
	Eventually(c.T, ReadyTimeout, "one leader", func() error {
		leader = nil
		for _, n := range nodes {
			m, err := n.Membership()
			if err != nil {
				return err
			}
			switch l := c.Node(m.Leader); {
			case !slices.Contains(nodes, l):
				return fmt.Errorf("%s reports %q as the leader", n.ID, m.Leader)
			case leader != nil && leader != l:
				return fmt.Errorf("both %s and %s are reported as the leader", leader.ID, l.ID)
			default:
				leader = l
			}
		}
		if leader == nil {
			return errors.New("no node is running")
		}
		return nil
	})
	return leader
}

// Lead transfers the leadership to n, if necessary, and waits until n is the leader.
func (c *Cluster) Lead(n *Node) {
	c.T.Helper()
	Eventually(c.T, ReadyTimeout, n.ID+" is the leader", func() error {
		m, err := n.Membership()
		if err != nil || m.Leader == n.ID {
			return err
		}
		a, err := Request("POST", n.HTTP, "/cluster/transfer?to="+n.ID, "")
		return fmt.Errorf("the leader is %s; the transfer request returned %d %s, %v", m.Leader, a.Status, a.Body, err)
	})
}

// Agree returns an error unless all running nodes report the same leader, applied index and
// registry hash.
func (c *Cluster) Agree() error {
	var first Membership
	for i, n := range c.Running() {
		m, err := n.Membership()
		if err != nil {
			return err
		}
		if i == 0 {
			first = m
		}
		if m.Leader != first.Leader || m.AppliedIndex != first.AppliedIndex || m.RegistryHash != first.RegistryHash || m.RegistryHash == "" {
			return fmt.Errorf("%s has index %d, hash %q and leader %q, but %s has index %d, hash %q and leader %q",
				n.ID, m.AppliedIndex, m.RegistryHash, m.Leader, first.NodeID, first.AppliedIndex, first.RegistryHash, first.Leader)
		}
	}
	return nil
}

// Node returns the node with the given id, or nil.
func (c *Cluster) Node(id string) *Node {
	for _, n := range c.Nodes {
		if n.ID == id {
			return n
		}
	}
	return nil
}

// Running returns the nodes that the test has started and not stopped, including any that crashed.
func (c *Cluster) Running() []*Node {
	return c.Without(nil)
}

// Without returns the running nodes except the given one.
func (c *Cluster) Without(not *Node) []*Node {
	var nodes []*Node
	for _, n := range c.Nodes {
		if n.Started() && n != not {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// TCPAddrs returns the TCP addresses of nodes, at which nsqd registers.
func TCPAddrs(nodes []*Node) []string {
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.TCP)
	}
	return addrs
}

// HTTPAddrs returns the HTTP addresses of nodes.
func HTTPAddrs(nodes []*Node) []string {
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.HTTP)
	}
	return addrs
}

// NewJoiningCluster prepares n nodes without starting them. The first bootstraps a one-member
// cluster, and the others join it with --join. The Raft timing is as in NewCluster.
func NewJoiningCluster(t testing.TB, n int, flags ...string) *Cluster {
	c := &Cluster{T: t}
	for i := range n {
		m := &Node{ID: fmt.Sprintf("n%d", i+1), TCP: FreeAddr(t), HTTP: FreeAddr(t), Raft: FreeAddr(t), Data: filepath.Join(t.TempDir(), "data")}
		how := "--initial-cluster=" + m.ID + "=" + m.Raft
		if i > 0 {
			how = "--join=" + c.Nodes[0].Raft
		}
		m.Process = NewProcess(t, m.ID, NSQRaftBin("nsqlookupd"), "--tcp-address="+m.TCP, "--http-address="+m.HTTP, "--broadcast-address=127.0.0.1",
			"--data-path="+m.Data, "--node-id="+m.ID, "--raft-address="+m.Raft, "--raft-advertise="+m.Raft, how)
		m.Args = append(m.Args, MemberFlags(flags...)...)
		c.Nodes = append(c.Nodes, m)
	}
	return c
}

// WaitFallbackReady waits until an nsqd that starts afterwards learns all members when it connects.
// According to docs/reference/nsqd.md, that can take 3 s after a member has joined.
func (c *Cluster) WaitFallbackReady() {
	c.WaitHealthy()
	time.Sleep(3 * time.Second)
}

// WaitHealthy runs `nsqctl cluster wait` and fails the test unless it reports three healthy voters
// out of three.
func (c *Cluster) WaitHealthy() {
	c.T.Helper()
	if code, stdout, stderr := NSQCtl(c.T, HTTPAddrs(c.Running()), "cluster", "wait"); code != 0 || !strings.HasPrefix(stdout, "Healthy: 3 of 3 voters") {
		c.T.Fatalf("nsqctl cluster wait: code %d\n%s%s", code, stdout, stderr)
	}
}

// NewSingleNode prepares the node of a one-member cluster, with the data path dir. It does not
// start the node. The node has the production Raft timing: a sole voter cannot lose its leadership,
// so longer timeouts would only delay each start.
func NewSingleNode(t *testing.T, dir string) *Node {
	t.Helper()
	n := &Node{ID: "n1", TCP: FreeAddr(t), HTTP: FreeAddr(t), Raft: FreeAddr(t), Data: dir}
	n.Process = NewProcess(t, n.ID, NSQRaftBin("nsqlookupd"), "--tcp-address="+n.TCP, "--http-address="+n.HTTP, "--broadcast-address=127.0.0.1",
		"--data-path="+dir, "--node-id="+n.ID, "--raft-address="+n.Raft, "--initial-cluster=n1="+n.Raft)
	return n
}

// Register creates topics on d. For each topic, it waits until every node has logged a REGISTER
// command and lists d as the only producer. d must be connected to all nodes.
func (c *Cluster) Register(d *NSQD, topics ...string) {
	c.T.Helper()
	for _, topic := range topics {
		d.CreateTopic(topic)
		for _, n := range c.Nodes {
			Eventually(c.T, PropagationTimeout, n.ID+" receives the REGISTER", n.Logs("REGISTER category:topic key:"+topic+" ", 0))
		}
		Eventually(c.T, PropagationTimeout, "the topic is registered", Listed(HTTPAddrs(c.Nodes), topic, d.HTTP))
	}
}

// With returns a copy of the node's arguments with changed applied. Each element of changed, in the
// form --flag=value, replaces the first argument for the same flag, or is appended if there is
// none.
func (n *Node) With(changed ...string) []string {
	args := slices.Clone(n.Args)
	for _, change := range changed {
		flag, _, _ := strings.Cut(change, "=")
		i := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, flag+"=") })
		if i < 0 {
			args = append(args, change)
		} else {
			args[i] = change
		}
	}
	return args
}
