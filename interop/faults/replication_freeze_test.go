package faults

import (
	"syscall"
	"testing"
)

// The consumers' connections wait in the kernel, and so compete with replication when the process continues.
func TestReplicationThawedPrimaryRepeatsNothing(t *testing.T) {
	s := newSite(t)
	a, _, _ := s.trio()
	s.publish(a, 1000)
	s.must(a.Signal(syscall.SIGSTOP))
	s.awaitFailover(a)
	s.consumeChannels(finishAll, a)
	s.must(a.Signal(syscall.SIGCONT))
	s.settle()
	s.publish(a, 100)
	s.wantExactlyOnce()
}
