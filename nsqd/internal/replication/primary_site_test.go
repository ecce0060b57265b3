package replication

import (
	"testing"
	"time"
)

// Each case restarts a primary whose registry does not list the replica, although the replica is reachable.
func TestPrimaryLinksToAnUnlistedReplicaOnlyAtTheSameSite(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scenario)
		linked bool
	}{
		"no registry":                           {func(s *scenario) { s.a.offline = true }, true},
		"no quorum":                             {func(s *scenario) { s.noQuorum = true }, true},
		"another host":                          {func(s *scenario) { s.a.offline, s.a.hostname = true, "test" }, false},
		"another address":                       {func(s *scenario) { s.a.offline, s.a.address = true, "test" }, false},
		"another nsqlookupd":                    {func(s *scenario) { s.a.offline, s.a.lookupds = true, []string{"test"} }, false},
		"another cluster with the same records": {func(s *scenario) { s.cluster = "test" }, false},
		"another cluster that has failed since": {func(s *scenario) {
			s.cluster = "test"
			s.boot(s.a)
			s.advance(2 * time.Second) // the ledger is saved, but checkListed would not have ended a link yet
			s.kill(s.a.process, false)
			s.a.offline = true
		}, false},
		"a second start on another host": {func(s *scenario) {
			s.a.offline, s.a.hostname = true, "test"
			s.boot(s.a)
			s.advance(5 * time.Second)
			s.shutDown(s.a)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, 2)
			s.fill(s.a, 10)
			s.shutDown(s.a)
			s.b.offline = true
			c.change(s)
			s.boot(s.a)

			linked := false
			for range 400 {
				s.advance(50 * time.Millisecond)
				linked = linked || s.a.process.primary.main != nil
			}
			if linked != c.linked {
				t.Errorf("linked to the replica: %t, want %t", linked, c.linked)
			}
		})
	}
}

func TestPrimaryAtANewSiteLinksToAListedReplica(t *testing.T) {
	for name, change := range map[string]func(*scenario){
		"a move":                  func(s *scenario) { s.a.hostname, s.a.address = "new", "new" },
		"a move without a quorum": func(s *scenario) { s.a.hostname, s.a.address, s.noQuorum = "new", "new", true },
		"a disaster recovery":     func(s *scenario) { s.cluster, s.a.lookupds = "new", []string{"new"} },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, 2)
			s.fill(s.a, 10)
			s.shutDown(s.a)
			change(s)
			inSync := func() bool { return s.a.process.primary.inSync() != nil }
			s.boot(s.a)
			s.until("it has its replica", inSync)

			s.advance(5 * time.Second)
			s.kill(s.a.process, false)
			s.a.offline = true
			s.boot(s.a)
			s.until("it has its replica without a registry", inSync)
		})
	}
}
