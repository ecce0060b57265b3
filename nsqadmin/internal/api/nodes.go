package api

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/version"
	"nsqraft/nsqadmin/internal/backend"
)

// A nodeJSON is an nsqd in the node list of the upstream API.
type nodeJSON struct {
	RemoteAddresses  []string                    `json:"remote_addresses"`
	RemoteAddress    string                      `json:"remote_address"`
	Hostname         string                      `json:"hostname"`
	BroadcastAddress string                      `json:"broadcast_address"`
	TCPPort          int                         `json:"tcp_port"`
	HTTPPort         int                         `json:"http_port"`
	Version          string                      `json:"version"`
	Topics           []clusterinfo.ProducerTopic `json:"topics"`
	OutOfDate        bool                        `json:"out_of_date"`

	// Added to upstream NSQ after v1.3.0.
	TopologyZone   string `json:"topology_zone"`
	TopologyRegion string `json:"topology_region"`

	// nsqraft extensions.
	Address   string            `json:"address"` // the HTTP address, which identifies the nsqd everywhere
	State     clusterinfo.State `json:"state"`
	StatsAt   time.Time         `json:"stats_at"`
	Depth     int64             `json:"depth"`
	InFlight  int64             `json:"in_flight"`
	Clients   int64             `json:"clients"`
	Messages  int64             `json:"messages"`
	DiskFree  int64             `json:"disk_free_bytes"` // -1: unknown
	RoundTrip float64           `json:"round_trip_ms"`
	Error     string            `json:"error,omitempty"`
	Published *float64          `json:"published_per_second"` // null: not known
	Finished  *float64          `json:"finished_per_second"`
}

// markOutOfDate marks the nodes whose version is unknown, or older than that of another node.
func markOutOfDate(nodes []*nodeJSON) {
	newest := "0.0.0"
	for _, n := range nodes {
		if version.Compare(n.Version, newest) > 0 {
			newest = n.Version
		}
	}
	for _, n := range nodes {
		n.OutOfDate = version.Compare(n.Version, newest) < 0
	}
}

// listNodes responds with the nsqds, except those that no nsqlookupd lists any more.
func (a *API) listNodes(r *http.Request) (any, error) {
	v, message, err := a.backend.Current(r)
	if err != nil {
		return nil, err
	}

	nodes := []*nodeJSON{}
	for _, n := range v.Nodes {
		if n.GoneSince.IsZero() {
			nodes = append(nodes, a.newNode(n))
		}
	}

	markOutOfDate(nodes)
	slices.SortStableFunc(nodes, func(x, y *nodeJSON) int { return strings.Compare(x.Hostname, y.Hostname) })
	return struct {
		Nodes   []*nodeJSON `json:"nodes"`
		Message string      `json:"message"`
	}{nodes, message}, nil
}

func (a *API) newNode(n *clusterinfo.Node) *nodeJSON {
	row := &nodeJSON{
		RemoteAddresses:  append([]string{}, n.RemoteAddresses...),
		Hostname:         n.Hostname,
		BroadcastAddress: n.BroadcastAddress,
		TCPPort:          n.TCPPort,
		HTTPPort:         n.HTTPPort,
		Version:          n.Version,
		Topics:           append([]clusterinfo.ProducerTopic{}, n.Topics...),
		TopologyZone:     n.TopologyZone,
		TopologyRegion:   n.TopologyRegion,
		Address:          n.Address,
		State:            n.State,
		StatsAt:          n.StatsAt,
		Depth:            n.Depth,
		InFlight:         n.InFlight,
		Clients:          n.Clients,
		Messages:         n.Messages,
		DiskFree:         n.DiskFreeBytes,
		RoundTrip:        float64(n.RoundTrip) / float64(time.Millisecond),
	}

	if len(n.RemoteAddresses) > 0 {
		_, row.RemoteAddress, _ = strings.Cut(n.RemoteAddresses[0], "/")
	}
	if f, ok := a.backend.NodeRates(n.Address); ok {
		row.Published, row.Finished = &f.Published, &f.Finished
	}
	if n.Err != nil {
		row.Error = clusterinfo.Cause(n.Err)
	}
	return row
}

// showNode responds with all topics, channels and clients of an nsqd.
func (a *API) showNode(r *http.Request) (any, error) {
	name := chi.URLParam(r, "node")
	v, message, err := a.backend.Current(r)
	if err != nil {
		return nil, err
	}
	n := v.Node(name)
	if n == nil {
		return nil, backend.ErrNodeNotFound
	}
	if err := requireStatistics([]*clusterinfo.Node{n}); err != nil {
		return nil, err
	}

	stats, missing := a.nodeStats(r.Context(), n)
	answer := struct {
		Node          string       `json:"node"`
		Topics        []*topicJSON `json:"topics"`
		TotalMessages int64        `json:"total_messages"`
		TotalClients  int64        `json:"total_clients"`
		Message       string       `json:"message"`
		Info          *nodeJSON    `json:"info"` // nsqraft extension
	}{Node: name, Topics: []*topicJSON{}, Message: withMissing(message, missing), Info: a.newNode(n)}

	if stats != nil {
		for _, t := range stats.Topics {
			row := newTopicOnNode(n, t, tombstoned(n, t.Name))
			answer.Topics = append(answer.Topics, row)
			answer.TotalMessages += t.MessageCount
			for _, c := range t.Channels {
				answer.TotalClients += max(c.ClientCount, int64(len(c.Clients)))
			}
		}
	}
	return answer, nil
}

// nodeStats returns the statistics of n, including its clients if it responds in time.
// Otherwise it returns the last polled statistics, and n's address as missing.
func (a *API) nodeStats(ctx context.Context, n *clusterinfo.Node) (*clusterinfo.NodeStats, []string) {
	lists, missing := a.backend.Clients(ctx, "", "", n.Address)
	if stats := lists[n.Address]; stats != nil {
		return stats, nil
	}
	return n.Stats, missing
}

func tombstoned(n *clusterinfo.Node, topic string) bool {
	return slices.Contains(n.Topics, clusterinfo.ProducerTopic{Topic: topic, Tombstoned: true})
}
