//go:build system

package env

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// The firewalls of containers and the switch of namespaces must drop the same packets.
func TestPartialLinkFaultsDropOnlyTheirPackets(t *testing.T) {
	if why := NetnsMissing(); why != "" {
		t.Skip(why)
	}
	hosts := []string{"a", "b"}
	for name, open := range map[string]func(*namespaces) network{
		"switch": func(n *namespaces) network { return n },
		"firewall": func(n *namespaces) network {
			walls := newContainerNetwork(func(node string) (int, net.IP, error) { return 1, n.hosts[node].internal, nil }, nil).(*containerNetwork)
			for _, node := range hosts {
				wall, err := newFirewall(n.hosts[node].ns)
				must(t, err)
				walls.walls[node] = &containerFirewall{firewall: wall, pid: 1}
			}
			return walls
		},
	} {
		t.Run(name, func(t *testing.T) {
			n, err := newNamespaces(hosts, hosts)
			must(t, err)
			defer func() { must(t, n.close()) }()
			links := open(n)
			for _, tt := range []struct {
				fault    Fault
				from, to string
				size     int
				passes   bool
			}{
				{Fault{Kind: Inbound, Targets: []string{"a"}}, "b", "a", 10, false},
				{Fault{Kind: Inbound, Targets: []string{"a"}}, "a", "b", 10, true},
				{Fault{Kind: OneWay, Targets: hosts}, "a", "b", 10, false},
				{Fault{Kind: OneWay, Targets: hosts}, "b", "a", 10, true},
				{Fault{Kind: BlackHole, Targets: []string{"a"}}, "a", "b", 4000, false},
				{Fault{Kind: BlackHole, Targets: []string{"a"}}, "a", "b", 1000, true},
				{Fault{Kind: BlackHole, Targets: []string{"a"}}, "b", "a", 4000, true},
			} {
				must(t, links.set(nil))
				client, server := connectHosts(t, n.hosts[tt.from], n.hosts[tt.to])
				must(t, links.set(effects([]Fault{tt.fault}, hosts)))
				_, err := client.Write(make([]byte, tt.size))
				must(t, err)
				wait := map[bool]time.Duration{true: time.Minute, false: 100 * time.Millisecond}[tt.passes]
				server.SetDeadline(time.Now().Add(wait))
				_, err = io.ReadFull(server, make([]byte, tt.size))
				if (tt.passes && err != nil) || (!tt.passes && !errors.Is(err, os.ErrDeadlineExceeded)) {
					t.Errorf("%s: reading %d bytes from %s at %s returned %v; want them to pass: %v", tt.fault, tt.size, tt.from, tt.to, err, tt.passes)
				}
			}
		})
	}
}

// connectHosts returns both ends of a connection to the Raft port of to, which close when the test ends.
func connectHosts(t *testing.T, from, to *host) (client, server net.Conn) {
	t.Helper()
	addr := &net.TCPAddr{IP: to.internal, Port: raftPort}
	var ln net.Listener
	must(t, in(to.ns, func() (err error) {
		ln, err = net.ListenTCP("tcp", addr)
		return err
	}))
	defer ln.Close()
	must(t, in(from.ns, func() (err error) {
		client, err = net.DialTCP("tcp", nil, addr)
		return err
	}))
	t.Cleanup(func() { client.Close() })
	server, err := ln.Accept()
	must(t, err)
	t.Cleanup(func() { server.Close() })
	return client, server
}
