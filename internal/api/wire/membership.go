package wire

import "net/url"

// MaxMembers bounds Membership.Members, and MaxMemberAddresses the addresses of each member.
const (
	MaxMembers         = 16
	MaxMemberAddresses = 2
)

// A Membership tells an nsqd with Identity.FallsBack where else it can register. A member appends a
// space and this JSON object to its response to the first PING of a connection, and to the next PING
// after each change. A standalone nsqlookupd sends none.
type Membership struct {
	Cluster string `json:"cluster_id"` // "": the sender has not joined a cluster, or was removed
	Node    string `json:"node_id"`    // of the sender
	// Members has the TCP addresses of each member by node ID, in order of preference. It includes the
	// sender. A member has no address if it has not reported one since the sender started.
	Members map[string][]string `json:"members,omitempty"`
	// Isolated means that the sender has lost contact with the leader, so that the cluster may expire
	// the registrations that it has committed.
	Isolated bool `json:"isolated,omitempty"`
}

// FallbackCommand returns the line with which a fallback connection begins, before IDENTIFY. Only the
// named member of the named cluster responds with OK.
func FallbackCommand(cluster, node string) string {
	return "FALLBACK " + url.PathEscape(cluster) + " " + url.PathEscape(node)
}

// DetachCommand is the last command of a fallback connection that the nsqd no longer needs. It states
// that the nsqd keeps running.
const DetachCommand = "DETACH"
