package nsqd

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/replication"
)

// replicationRegistry implements replication.Registry with the HTTP API of the nsqlookupds.
type replicationRegistry struct {
	lookupd *lookup.Client
	refused atomic.Pointer[[]string]
}

// lastRefused implements replication.Options.Refused.
func (r *replicationRegistry) lastRefused() []string {
	if addresses := r.refused.Load(); addresses != nil {
		return *addresses
	}
	return nil
}

// Nodes implements replication.Registry. Upstream nsqlookupd lists nsqds without IDs.
func (r *replicationRegistry) Nodes(ctx context.Context) ([]replicaset.Node, error) {
	var answer replicaset.Nodes
	err := registryError(r.lookupd.Call(ctx, lookup.Request{Method: http.MethodGet, Path: "/replication/nodes"}, &answer))
	r.refused.Store(new(answer.Refused))
	if !errors.Is(err, replication.ErrUnsupported) {
		return answer.Nodes, err
	}
	var listed cluster.Nodes
	err = r.lookupd.Call(ctx, lookup.Request{Method: http.MethodGet, Path: "/nodes"}, &listed)
	for _, p := range listed.Producers {
		if lookup.Ours(p.Version) {
			answer.Nodes = append(answer.Nodes, replicaset.Node{
				TCP: joinHostPort(p.BroadcastAddress, p.TCPPort), HTTP: joinHostPort(p.BroadcastAddress, p.HTTPPort),
				Hostname: p.Hostname, Zone: p.TopologyZone, Region: p.TopologyRegion, State: p.State,
			})
		}
	}
	return answer.Nodes, err
}

func joinHostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// Get implements replication.Registry.
func (r *replicationRegistry) Get(ctx context.Context, primary string) (status replicaset.Status, err error) {
	err = r.lookupd.Call(ctx, lookup.Request{Method: http.MethodGet, Path: "/replication", Query: url.Values{"id": {primary}}}, &status)
	return status, registryError(err)
}

// Propose implements replication.Registry.
func (r *replicationRegistry) Propose(ctx context.Context, p replicaset.Proposal) (config replicaset.Config, err error) {
	body, err := json.Marshal(p)
	if err == nil {
		// These two replace a replica. The epoch lets only one attempt take effect.
		urgent := p.Kind == replicaset.Degrade || p.Kind == replicaset.Join
		err = r.lookupd.Call(ctx, lookup.Request{Method: http.MethodPost, Path: "/replication", Body: body, Urgent: urgent}, &config)
	}
	return config, registryError(err)
}

// registryError converts an nsqlookupd's refusal to an error of replication.Registry.
func registryError(err error) error {
	refused, ok := errors.AsType[*lookup.StatusError](err)
	if !ok {
		return err
	}
	if refused.UnknownPath() {
		return replication.ErrUnsupported
	}
	if refusal, ok := replicaset.ParseRefusal(refused.Code()); ok {
		return refusal
	}
	return err
}
