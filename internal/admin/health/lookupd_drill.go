package health

import (
	"fmt"

	"nsqraft/internal/admin/format"
)

// runningDrill reports that nsqdrill is testing the cluster, which may explain other problems.
func (e *evaluation) runningDrill() {
	if e.cluster == nil || e.cluster.SimulatedNSQDs == nil || *e.cluster.SimulatedNSQDs == 0 {
		return
	}
	e.add(Problem{
		Kind: KindDrillRunning, Severity: Note,
		What: "nsqdrill is testing the cluster.",
		Why: fmt.Sprintf("It has registered %s, which publishers and health checks ignore. "+
			"Its topics have the prefix drill-. Its faults may cause other problems.",
			format.Count(*e.cluster.SimulatedNSQDs, "simulated nsqd")),
		Do: "Wait until the drill ends, or interrupt nsqdrill to undo its faults.",
	})
}
