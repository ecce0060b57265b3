package wire

import "time"

// An Identity is what an nsqd tells nsqlookupds of itself: the JSON of IDENTIFY.
type Identity struct {
	Version          string `json:"version"`
	TCPPort          int    `json:"tcp_port"`
	HTTPPort         int    `json:"http_port"` // 0 without an HTTP port
	BroadcastAddress string `json:"broadcast_address"`
	Hostname         string `json:"hostname"`
	TopologyZone     string `json:"topology_zone,omitempty"`
	TopologyRegion   string `json:"topology_region,omitempty"`
	Instance         string `json:"instance,omitempty"` // of this process: another nsqd may announce the same address; stock's says none
	// Token is what this nsqd may show an nsqlookupd that has an --auth-file.
	Token string `json:"auth_token,omitempty"`
	// Farewell: it says BYE when it ends and has nothing left to deliver.
	Farewell bool `json:"farewell,omitempty"`
	// AcceptsPending announces that the nsqd keeps its connection when a command is
	// answered with Pending.
	AcceptsPending bool `json:"accepts_pending,omitempty"`
}

// Pending is the answer of an nsqlookupd that has accepted a command but has not committed
// it yet. The nsqlookupd commits the command later; the nsqd does not resend it.
const Pending = "PENDING"

// Info is what an nsqd answers to GET /info. An nsqlookupd says its version alone.
type Info struct {
	Version                string        `json:"version"`
	BroadcastAddress       string        `json:"broadcast_address"`
	Hostname               string        `json:"hostname"`
	HTTPPort               int           `json:"http_port"` // -1 on a unix socket, as the next
	TCPPort                int           `json:"tcp_port"`
	StartTime              int64         `json:"start_time"` // Unix seconds
	MaxHeartbeatInterval   time.Duration `json:"max_heartbeat_interval"`
	MaxOutputBufferSize    int64         `json:"max_output_buffer_size"`
	MaxOutputBufferTimeout time.Duration `json:"max_output_buffer_timeout"`
	MaxDeflateLevel        int           `json:"max_deflate_level"`
	TopologyZone           string        `json:"topology_zone"`
	TopologyRegion         string        `json:"topology_region"`
}

// Messages are what an nsqd answers to GET /messages.
type Messages struct {
	Depth    int64     `json:"depth"` // that wait, shown or not
	Messages []Message `json:"messages"`
}

// A Message is one that nobody has finished yet.
type Message struct {
	ID        string `json:"id"`
	Timestamp int64  `json:"timestamp"` // of the publish, ns since 1970
	Attempts  uint16 `json:"attempts"`
	State     string `json:"state"`         // waiting, deferred or in_flight
	Due       int64  `json:"due,omitempty"` // ns since 1970: when a deferred one may be delivered, and one in flight times out; 0: waiting
	Size      int    `json:"size"`          // of the body, in bytes
	Body      []byte `json:"body"`          // base64; at most 16 KiB, unless the message was asked for by its id
}

// Changed is what an nsqd answers to POST /messages/...: how many of the messages named were
// there to be changed. The others are finished, in flight, or still on disk only.
type Changed struct {
	Done int `json:"done"`
}
