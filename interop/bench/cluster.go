package main

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"

	"nsqraft/interop/host"
)

// A node is one nsqlookupd, from nsqraft or upstream.
type node struct {
	*host.Process
	id   string
	tcp  string // where nsqds register
	http string // address for lookups
	raft string // Raft address; empty for upstream
	data string // data directory; empty if in memory
}

// A cluster is a set of nsqraft members, or of independent upstream nsqlookupds.
type cluster []*node

func (c cluster) tcpAddrs() []string {
	var addrs []string
	for _, n := range c {
		addrs = append(addrs, n.tcp)
	}
	return addrs
}

// lookupdFlags returns the flags with which an nsqd registers with all nodes.
func (c cluster) lookupdFlags() []string {
	var flags []string
	for _, n := range c {
		flags = append(flags, "--lookupd-tcp-address="+n.tcp)
	}
	return flags
}

// isUpstream reports whether s runs upstream's programs.
func (b *bench) isUpstream(s side) bool { return s == stockRegistry || s == b.sides()[1] }

// startRegistry starts a cluster, or the given number of nsqlookupds if s is upstream.
func (b *bench) startRegistry(s side, upstream int, flags ...string) (cluster, error) {
	if b.isUpstream(s) {
		return b.startStock(upstream, flags...)
	}
	return b.startCluster(s, flags...)
}

// startCluster starts three members of s with the additional flags, and waits until all are ready
// and agree on a leader.
func (b *bench) startCluster(s side, flags ...string) (cluster, error) {
	return b.startClusterIn(s, []string{b.temp, b.temp, b.temp}, flags...)
}

// startClusterIn is startCluster with the data of each node in one of dirs.
func (b *bench) startClusterIn(s side, dirs []string, flags ...string) (cluster, error) {
	var c cluster
	var members []string
	for i := range 3 {
		n, err := b.newNode(fmt.Sprintf("n%d", i+1), dirs[i])
		if err != nil {
			return nil, err
		}
		c = append(c, n)
		members = append(members, n.id+"="+n.raft)
	}
	for _, n := range c {
		if err := b.startNode(s, n, append(flags, "--initial-cluster="+strings.Join(members, ","))...); err != nil {
			return nil, err
		}
	}
	_, err := c.leader()
	return c, err
}

// newNode returns an unstarted member whose data directory is in dir.
func (b *bench) newNode(id, dir string) (*node, error) {
	addrs, err := freeAddrs(3)
	if err != nil {
		return nil, err
	}
	return &node{id: id, tcp: addrs[0], http: addrs[1], raft: addrs[2], data: filepath.Join(dir, filepath.Base(b.path(id)))}, nil
}

// startNode starts n as a member of s, with the additional flags.
func (b *bench) startNode(s side, n *node, flags ...string) error {
	bin := b.binary
	if s.baseline {
		bin = filepath.Join(b.baseline, "nsqlookupd")
	}
	n.Process = b.newProcess(n.id, bin, append([]string{
		"--tcp-address=" + n.tcp, "--http-address=" + n.http, "--broadcast-address=127.0.0.1",
		"--data-path=" + n.data, "--node-id=" + n.id, "--raft-address=" + n.raft,
	}, flags...)...)
	return n.Start()
}

// startStock starts n upstream nsqlookupds.
func (b *bench) startStock(n int, flags ...string) (cluster, error) {
	var c cluster
	for i := range n {
		addrs, err := freeAddrs(2)
		if err != nil {
			return nil, err
		}
		s := &node{id: fmt.Sprintf("stock%d", i+1), tcp: addrs[0], http: addrs[1]}
		s.Process = b.newProcess(s.id, b.stock, append([]string{
			"--tcp-address=" + s.tcp, "--http-address=" + s.http, "--broadcast-address=127.0.0.1",
		}, flags...)...)
		if err := s.Start(); err != nil {
			return nil, err
		}
		c = append(c, s)
	}
	for _, s := range c {
		if err := awaitPing(s.Process, s.http); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func freeAddrs(n int) ([]string, error) {
	var addrs []string
	for range n {
		addr, err := host.FreeAddress()
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, addr)
	}
	return addrs, nil
}

// leader waits until all members are ready, report the same leader and tolerate one failure.
// It returns the leader.
func (c cluster) leader() (leader *node, err error) {
	err = eventually("three nodes that agree on a leader", func() error {
		leader = nil
		for _, n := range c {
			if err := n.Alive(); err != nil {
				return err
			}
			if err := wantOK(get(n.http, "/readyz")); err != nil {
				return err
			}
			var view struct {
				Leader           string `json:"leader"`
				FailureTolerance int    `json:"failure_tolerance"`
			}
			if err := getJSON(n.http, "/cluster", &view); err != nil {
				return fmt.Errorf("/cluster of %s: %w", n.id, err)
			}
			named := c.node(view.Leader)
			if named == nil || (leader != nil && leader != named) || view.FailureTolerance != 1 {
				return fmt.Errorf("%s names %q as leader and tolerates %d failures", n.id, view.Leader, view.FailureTolerance)
			}
			leader = named
		}
		return nil
	})
	return leader, err
}

// node returns the node of that id, or nil.
func (c cluster) node(id string) *node {
	for _, n := range c {
		if n.id == id {
			return n
		}
	}
	return nil
}

// without returns all nodes except not.
func (c cluster) without(not *node) cluster {
	var rest cluster
	for _, n := range c {
		if n != not {
			rest = append(rest, n)
		}
	}
	return rest
}

// wantOK returns err, or an error if the status is not 200.
func wantOK(a answer, err error) error {
	if err == nil && a.status != http.StatusOK {
		err = errors.New(http.StatusText(a.status) + ": " + string(a.body[:min(len(a.body), 200)]))
	}
	return err
}
