package version

import (
	"cmp"
	"testing"
)

func TestCompareOrdersVersionsNumerically(t *testing.T) {
	ascending := []string{"", "1.2.1", "1.3.0-alpha", "1.3.0", "1.3.0+raft.0.9.0", "1.3.0+raft.0.10.0-rc.1", "1.3.0+raft.0.10.0", "1.9.0", "1.10.0"}
	for i, a := range ascending {
		for j, b := range ascending {
			if got, want := Compare(a, b), cmp.Compare(i, j); got != want {
				t.Errorf("Compare(%q, %q) = %d, want %d", a, b, got, want)
			}
		}
	}
}
