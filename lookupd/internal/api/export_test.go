package api

import "nsqraft/lookupd/internal/policies"

const MaxUncommittedWait = maxUncommittedWait

var (
	ErrBecameReady = errBecameReady
	PoliciesOf     = policies.Of
	StoredPolicy   = policies.Stored

	// Fixtures of the internal tests.
	PrimaryA, ReplicaB = primaryA, replicaB
	FailOverToB        = failOverToB
	ProposeTo          = proposeTo
	LargestPolicy      = largestPolicy
)
