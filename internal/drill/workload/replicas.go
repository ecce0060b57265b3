package workload

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"sync"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/drill/env"
)

// unnamedNSQDs holds the nsqds that the environment does not name, but that may have the workload's
// messages. A named nsqd can choose any nsqd of the cluster as its replica.
type unnamedNSQDs struct {
	mu        sync.Mutex
	addresses []string // advertised HTTP addresses
}

// noteReplica records the nsqd that advertises the HTTP address addr, unless addr is "" or belongs to a
// named nsqd.
func (w *Workload) noteReplica(addr string) {
	if addr == "" || w.reach.isNamed(addr) {
		return
	}
	w.unnamed.mu.Lock()
	defer w.unnamed.mu.Unlock()
	if !slices.Contains(w.unnamed.addresses, addr) {
		w.unnamed.addresses = append(w.unnamed.addresses, addr)
	}
}

// noteProducers records the unnamed real nsqds that the first responding member lists for topic.
func (w *Workload) noteProducers(ctx context.Context, topic string) {
	for _, member := range w.nodes {
		var listed cluster.Lookup
		err := member.api.getJSON(ctx, "/lookup?topic="+url.QueryEscape(topic), maxBody, &listed)
		if err != nil && !errors.Is(err, errNotFound) {
			continue
		}
		for _, p := range listed.Producers {
			tcp := net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.TCPPort))
			if !w.names.owns(p.BroadcastAddress) && !w.reach.isNamed(tcp) {
				w.noteReplica(net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.HTTPPort)))
			}
		}
		return
	}
}

// unnamedHolders returns the recorded unnamed nsqds, including those that are now listed for the
// workload's topics. The caller must close their idle connections.
func (w *Workload) unnamedHolders(ctx context.Context) (all []*daemon) {
	for _, topic := range w.names.onNSQDs() {
		w.noteProducers(ctx, topic)
	}
	w.unnamed.mu.Lock()
	addresses := slices.Clone(w.unnamed.addresses)
	w.unnamed.mu.Unlock()

	for _, addr := range addresses {
		n := env.LocateNSQD(ctx, env.Node{Name: addr, HTTP: addr, Shown: w.nsqds[0].Shown, MinTimeout: w.minTimeout})
		all = append(all, &daemon{n, newAPI(n)})
	}
	return all
}

// awaitedFailover returns an error if n stores messages of a named nsqd that no nsqd delivers yet.
func (w *Workload) awaitedFailover(ctx context.Context, n *daemon) error {
	copies, err := copiesOf(ctx, n)
	for _, k := range copies.Kept {
		// The copy of a primary that left gracefully is obsolete once that primary is back.
		if !k.Connected && !k.Left && w.reach.isNamed(k.Owner) {
			return fmt.Errorf("messages of %s wait for a failover", k.Owner)
		}
	}
	return err
}

// copiesOf returns the replication state of n, which is zero for an upstream nsqd.
func copiesOf(ctx context.Context, n *daemon) (cluster.Copies, error) {
	var copies cluster.Copies
	err := n.api.getJSON(ctx, "/copies", maxBody, &copies)
	if err != nil && !errors.Is(err, errNotFound) {
		return copies, fmt.Errorf("/copies: %w", err)
	}
	return copies, nil
}

// DataID returns the ID of an nsqd's data directory, or "" if the nsqd reports none.
func (w *Workload) DataID(ctx context.Context, nsqd string) (string, error) {
	n, err := w.nsqd(nsqd)
	if err != nil {
		return "", err
	}
	copies, err := copiesOf(ctx, n)
	if err != nil {
		return "", fmt.Errorf("get the data directory ID of %s: %w", nsqd, err)
	}
	return copies.ID, nil
}
