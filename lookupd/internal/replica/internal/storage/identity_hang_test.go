package storage

import "testing"

// A hookedDirectory calls saving while it writes the identity.
type hookedDirectory struct {
	noDirectory
	saving func()
}

func (d hookedDirectory) SaveIdentity(Identity) error {
	d.saving()
	return nil
}

func TestSavingCommandSetsDoesNotBlockReaders(t *testing.T) {
	s, writes := new(Store), 0
	s.Dir = hookedDirectory{saving: func() {
		writes++
		if !s.identityMu.TryLock() {
			t.Fatal("a hung write would block ClusterID")
		}
		s.identityMu.Unlock()
	}}
	for range 2 {
		if err := s.SaveCommandSets(map[string]uint32{"n2/a": 9}); err != nil {
			t.Fatal(err)
		}
	}
	if got := s.Identity().CommandSets["n2/a"]; got != 9 || writes != 1 {
		t.Errorf("stored command set %d in %d writes, want 9 in 1", got, writes)
	}
}
