package api

const MaxUncommittedWait = maxUncommittedWait

var (
	ErrBecameReady = errBecameReady
	PoliciesOf     = policiesOf
	StoredPolicy   = storedPolicy

	// Fixtures of the internal tests.
	PrimaryA, ReplicaB = primaryA, replicaB
	FailOverToB        = failOverToB
	ProposeTo          = proposeTo
	LargestPolicy      = largestPolicy
)
