package drill

import (
	"strings"
	"testing"
	"testing/synctest"
)

func TestPreflightProtectsPublishersFromSimulatedNSQDs(t *testing.T) {
	for name, tt := range map[string]struct {
		older     string
		simulated int
		watch     bool
		want      string // "": the run starts
	}{
		"current members":        {},
		"an older member":        {older: "n2", want: "n2 would give nsqdrill's simulated nsqds to real publishers"},
		"observing older member": {older: "n2", watch: true},
		"another drill":          {simulated: 60, want: "another nsqdrill is testing this cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newFakeCluster()
				m.older, m.simulated = tt.older, tt.simulated
				_, err := m.drill(t.Context(), t, Options{Drills: []string{"leader-kill"}, GoesOn: true, Watch: tt.watch})
				switch {
				case tt.want == "" && err != nil:
					t.Errorf("the run failed: %v", err)
				case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)):
					t.Errorf("got error %v, want %q", err, tt.want)
				case tt.want != "" && m.rec != nil:
					t.Error("the workload was started")
				}
			})
		})
	}
}
