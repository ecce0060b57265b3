package harness

import "slices"

// ProductionTiming is the nsqlookupd flag with which a test that makes a timing claim requests the
// Raft timeouts that users have by default.
const ProductionTiming = "--raft-timing=lan"

// tolerantTiming sets Raft timeouts that exceed the scheduling and disk delays of a busy two-core
// machine, so that only a test's own faults cause elections. Every released version has these flags.
//
// A cluster's first election takes one to two heartbeat timeouts, so longer values would slow down
// every test. The failover after a kill does not wait for a timeout.
var tolerantTiming = []string{"--raft-heartbeat-timeout=1s", "--raft-election-timeout=1s", "--raft-leader-lease-timeout=1s"}

// MemberFlags returns flags after those for tolerant Raft timing, or unchanged if they include
// ProductionTiming. NewCluster and NewJoiningCluster apply it. A test must apply it to each member
// that it adds to a cluster itself.
func MemberFlags(flags ...string) []string {
	if slices.Contains(flags, ProductionTiming) {
		return flags
	}
	return slices.Concat(tolerantTiming, flags)
}
