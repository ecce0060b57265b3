package wire

import "time"

// An Identity is the JSON body of the IDENTIFY command that an nsqd sends to nsqlookupd.
type Identity struct {
	Version          string `json:"version"`
	TCPPort          int    `json:"tcp_port"`
	HTTPPort         int    `json:"http_port"` // 0 without an HTTP port
	BroadcastAddress string `json:"broadcast_address"`
	Hostname         string `json:"hostname"`
	TopologyZone     string `json:"topology_zone,omitempty"`
	TopologyRegion   string `json:"topology_region,omitempty"`
	Instance         string `json:"instance,omitempty"` // identifies the process, since nsqds may share an address; upstream nsqd omits it
	// ID identifies the data directory across restarts and address changes. FailureDomain names the
	// machine, or whatever else fails as a unit. Upstream nsqd omits both.
	ID            string `json:"data_id,omitempty"`
	FailureDomain string `json:"failure_domain,omitempty"`
	// Token authenticates the nsqd to an nsqlookupd that has an --auth-file.
	Token string `json:"auth_token,omitempty"`
	// Farewell announces that the nsqd sends BYE when it shuts down with nothing left to
	// deliver.
	Farewell bool `json:"farewell,omitempty"`
	// AcceptsPending announces that the nsqd keeps its connection when a command is
	// answered with Pending.
	AcceptsPending bool `json:"accepts_pending,omitempty"`
	// FrequentPings offers to send a PING every FrequentPingInterval instead of every 15 s. An
	// nsqlookupd accepts by repeating the key in its response.
	FrequentPings bool `json:"frequent_pings,omitempty"`
	// FallsBack announces that the nsqd registers with other members while its configured ones fail, and
	// asks for the Membership.
	FallsBack bool `json:"falls_back,omitempty"`
}

// FrequentPingInterval is the interval between PINGs if both sides have agreed on Identity.FrequentPings.
const FrequentPingInterval = 3 * time.Second

// Pending is the answer of an nsqlookupd that has accepted a command but has not committed
// it yet. The nsqlookupd commits the command later; the nsqd does not resend it.
const Pending = "PENDING"

// Info is nsqd's response to GET /info. An nsqlookupd returns only Version.
type Info struct {
	Version                string        `json:"version"`
	BroadcastAddress       string        `json:"broadcast_address"`
	Hostname               string        `json:"hostname"`
	HTTPPort               int           `json:"http_port"` // -1 on a unix socket, like TCPPort
	TCPPort                int           `json:"tcp_port"`
	StartTime              int64         `json:"start_time"` // Unix seconds
	MaxHeartbeatInterval   time.Duration `json:"max_heartbeat_interval"`
	MaxOutputBufferSize    int64         `json:"max_output_buffer_size"`
	MaxOutputBufferTimeout time.Duration `json:"max_output_buffer_timeout"`
	MaxDeflateLevel        int           `json:"max_deflate_level"`
	TopologyZone           string        `json:"topology_zone"`
	TopologyRegion         string        `json:"topology_region"`
}
