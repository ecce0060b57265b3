package cluster

// An UntrustedLookupd is an nsqlookupd that an nsqd with access control does not obey, because
// anonymous clients can change its registry. nsqd's /stats lists them.
type UntrustedLookupd struct {
	Address string `json:"address"`              // TCP address
	Cluster string `json:"cluster_id,omitempty"` // empty if it is not known
	Reason  string `json:"reason"`               // a clause, such as "nsqlookupd lookup1:4160 has no --auth-file"

	// ReplicationOnly is true if the nsqd accepts policies and pauses, and only does not use the
	// nsqlookupd for message replication.
	ReplicationOnly bool `json:"replication_only,omitempty"`
	// Ignored lists the settings in which the registry has differed from the nsqd: "pauses", "policies".
	Ignored []string `json:"ignored,omitempty"`
}

// TrustAdvice is the clause that tells how to resolve an UntrustedLookupd.
const TrustAdvice = "secure all nsqlookupds (see docs/operations/tls-and-access-control.md), " +
	"or start nsqd with --lookupd-trust-unauthenticated"
