package cluster

// A BrokenLink is one member's own observation that the connections that it opens to another member's
// Raft port do not work. The opposite direction is a separate link, which the other member reports.
// A member that is down appears as a broken link of every running member.
type BrokenLink struct {
	From       string   `json:"from"` // ID of the member that opens the connections and reports the link
	To         string   `json:"to"`   // ID of the member that should accept them
	Kind       LinkKind `json:"kind"`
	DurationMS int64    `json:"duration_ms"` // time since the link last worked, by the clock of From
}

// A LinkKind describes how a link is broken.
type LinkKind string

const (
	// LinkUnreachable means that requests get no response: the member is down, or a firewall or
	// route drops the connections.
	LinkUnreachable LinkKind = "unreachable"
	// LinkStalled means that small requests get a response and large ones do not, as in an MTU
	// black hole.
	LinkStalled LinkKind = "stalled"
)
