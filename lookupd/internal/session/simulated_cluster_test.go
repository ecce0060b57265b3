package session_test

import (
	"fmt"
	"testing"

	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

// A simulated nsqd can look like two if it reconnects before an overloaded member has closed its first session.
func TestSimulatedNSQDsAreNotReportedAsNamesakes(t *testing.T) {
	for version, want := range map[string]int{"1.3.0": 1, wire.SimulatedVersion: 0} {
		simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
			m := c.Members["n1"]
			for _, instance := range []string{"x", "y"} {
				m.NSQD("a", fmt.Sprintf(`"version":%q,"instance":%q`, version, instance), "t")
			}
			if got := m.ClusterStatus(t.Context()).Namesakes; len(got) != want {
				t.Errorf("version %s: got the namesakes %v, want %d", version, got, want)
			}
		})
	}
}
