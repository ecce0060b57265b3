package faults

import "testing"

// TestPolicyDrill runs poison messages and an abandoned channel through a leader kill and a host loss.
// Every acknowledged message must end as finished, queued, dead-lettered or dropped by policy.
func TestPolicyDrill(t *testing.T) {
	s := newPolicyWorkload(t, []string{"--copies-required=2"}, nil)
	s.awaitDrops()
	s.awaitMore("rejected jobs", jobRejected, 1)

	// The failover needs a new leader, and the replacement gets its policies from that leader.
	s.settle()
	leader, lost := s.registry.Leader(), s.running()[0]
	leader.Kill()
	s.loseHost(lost)
	s.replaceHost(lost)
	s.awaitRecovery()
	s.awaitProgress()
	s.startRegistry()
	s.balance()
}
