package cluster

// An NSQD is an entry of a /lookup response. The fields are in the order of upstream NSQ.
type NSQD struct {
	RemoteAddress    string `json:"remote_address"`
	Hostname         string `json:"hostname"`
	BroadcastAddress string `json:"broadcast_address"`
	TCPPort          int    `json:"tcp_port"`
	HTTPPort         int    `json:"http_port"`
	Version          string `json:"version"`
	TopologyZone     string `json:"topology_zone"`
	TopologyRegion   string `json:"topology_region"`
}

// A ListedNSQD is an entry of a /nodes response. Upstream nsqadmin crashes if Tombstones and Topics
// differ in length, so writers must keep them equal. Readers must not assume that they are.
type ListedNSQD struct {
	NSQD
	Tombstones []bool   `json:"tombstones"` // parallel to Topics
	Topics     []string `json:"topics"`
	State      string   `json:"state,omitempty"` // self-reported: Draining or Failing; empty if it accepts messages
}

// The states of an nsqd.
const (
	Draining = "draining" // it rejects publishes and exits when consumers have finished its messages
	Failing  = "failing"  // it rejects publishes because disk writes fail
)

// Lookup is the response of GET /lookup. It can also be decoded as Nodes.
type Lookup struct {
	Channels  []string `json:"channels"`
	Producers []NSQD   `json:"producers"`
}

// Nodes is the response of GET /nodes.
type Nodes struct {
	Producers []ListedNSQD `json:"producers"`
}

// Topics is the response of GET /topics, and Channels is the response of GET /channels.
type (
	Topics struct {
		Topics []string `json:"topics"`
	}
	// An nsqd that creates the topic applies these pauses from the start.
	Channels struct {
		Channels       []string `json:"channels"`
		Paused         bool     `json:"paused,omitempty"`          // the topic itself
		PausedChannels []string `json:"paused_channels,omitempty"` // a subset of Channels
	}
)
