package harness

import (
	"slices"
	"testing"
)

func TestClustersUseTolerantTimingUnlessProductionTimingIsRequested(t *testing.T) {
	dataPath := func(string) string { return t.TempDir() }
	for name, tt := range map[string]struct {
		cluster  *Cluster
		tolerant bool
	}{
		"NewCluster":                               {NewCluster(t, dataPath), *Against == "ours"},
		"NewCluster with production timing":        {NewCluster(t, dataPath, ProductionTiming), false},
		"NewJoiningCluster":                        {NewJoiningCluster(t, 2), true},
		"NewJoiningCluster with production timing": {NewJoiningCluster(t, 2, ProductionTiming), false},
	} {
		for _, n := range tt.cluster.Nodes {
			for _, flag := range tolerantTiming {
				if got := slices.Contains(n.Args, flag); got != tt.tolerant {
					t.Errorf("%s: %s has %s: %t, want %t", name, n.ID, flag, got, tt.tolerant)
				}
			}
		}
	}
}
