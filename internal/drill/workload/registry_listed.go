package workload

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"nsqraft/internal/api/cluster"
)

// longLivedProducers returns the addresses of the long-lived simulated nsqds that connect to n, by
// topic.
func (w *Workload) longLivedProducers(n *daemon) map[string][]string {
	byTopic := make(map[string][]string)
	for i := range w.opts.Sessions {
		if !slices.Contains(w.membersOf(i), n) {
			continue
		}
		for _, topic := range w.topicsOf(i) {
			byTopic[topic] = append(byTopic[topic], producerName(w.names.producer("s", i)))
		}
	}
	return byTopic
}

// Complete reports whether every member lists all real nsqds and its own long-lived simulated
// nsqds. After an upstream nsqlookupd restarts or the registry is rolled back, this is false until
// the nsqds reconnect.
func (w *Workload) Complete(ctx context.Context) bool {
	for _, n := range w.nodes {
		if real, err := w.countRealNSQDs(ctx, n); err != nil || real < len(w.nsqds) {
			return false
		}
		for topic, want := range w.longLivedProducers(n) {
			listed, err := listing(ctx, n, topic)
			if err != nil || slices.ContainsFunc(want, func(p string) bool { return !slices.Contains(listed, p) }) {
				return false
			}
		}
	}
	return true
}

// countRealNSQDs returns the number of real nsqds that n lists. An upstream nsqlookupd
// also lists the simulated ones.
func (w *Workload) countRealNSQDs(ctx context.Context, n *daemon) (int, error) {
	r, err := n.api.do(ctx, http.MethodGet, "/nodes", "")
	if err != nil {
		return 0, err
	}
	var nodes cluster.Nodes
	if err := json.Unmarshal(r.Body, &nodes); err != nil {
		return 0, err
	}
	real := make(map[string]bool)
	for _, p := range nodes.Producers {
		if !strings.HasPrefix(p.BroadcastAddress, w.names.tag) {
			real[net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.TCPPort))] = true
		}
	}
	return len(real), nil
}
