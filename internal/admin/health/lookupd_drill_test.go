package health

import (
	"testing"

	"nsqraft/internal/admin/clusterinfo"
)

func TestRunningDrillIsOnlyANote(t *testing.T) {
	for name, tt := range map[string]struct {
		simulated *int
		notes     int
	}{
		"older member": {nil, 0},
		"no drill":     {new(0), 0},
		"drill":        {new(60), 1},
	} {
		e := &evaluation{view: new(clusterinfo.View), cluster: &clusterinfo.Cluster{SimulatedNSQDs: tt.simulated}, verdict: new(Verdict)}
		e.runningDrill()
		if got := e.verdict.Problems; len(got) != tt.notes || (tt.notes > 0 && got[0].Severity != Note) {
			t.Errorf("%s: got %+v, want %d notes", name, got, tt.notes)
		}
	}
}
