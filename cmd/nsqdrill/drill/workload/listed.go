package workload

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"strconv"
	"strings"

	"nsqraft/internal/cluster"
)

// longLivedHosts returns the hosts of the long-lived simulated nsqds of each member, by member
// name.
func (w *Workload) longLivedHosts() map[string][]string {
	at := make(map[string][]string)
	for i := range w.opts.Sessions {
		for _, node := range w.membersOf(i) {
			at[node.Name] = append(at[node.Name], w.names.producer("s", i))
		}
	}
	return at
}

// Complete reports whether every member lists all real nsqds and its own long-lived simulated
// nsqds. After an upstream nsqlookupd restarts, this is false until the nsqds reconnect.
func (w *Workload) Complete(ctx context.Context) bool {
	at := w.longLivedHosts()
	for _, n := range w.nodes {
		known, real, err := w.producers(ctx, n)
		if err != nil || real < len(w.nsqds) {
			return false
		}
		for _, host := range at[n.Name] {
			if !known[host] {
				return false
			}
		}
	}
	return true
}

// producers returns the hosts of the nsqds that n lists, and the number of real nsqds among
// them.
func (w *Workload) producers(ctx context.Context, n *daemon) (known map[string]bool, real int, err error) {
	r, err := n.api.do(ctx, http.MethodGet, "/nodes", "")
	if err != nil {
		return nil, 0, err
	}
	var nodes cluster.Nodes
	if err := json.Unmarshal(r.Body, &nodes); err != nil {
		return nil, 0, err
	}
	known = make(map[string]bool, len(nodes.Producers))
	others := make(map[string]bool)
	for _, p := range nodes.Producers {
		known[p.BroadcastAddress] = true
		if !strings.HasPrefix(p.BroadcastAddress, w.names.tag) {
			others[net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.TCPPort))] = true
		}
	}
	return known, len(others), nil
}
