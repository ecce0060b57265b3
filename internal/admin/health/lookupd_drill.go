package health

import (
	"fmt"

	"nsqraft/internal/admin/format"
)

// runningDrill reports that nsqdrill is testing the cluster, which may explain other problems.
func (l *evaluation) runningDrill() {
	if l.cluster == nil || l.cluster.SimulatedNSQDs == nil || *l.cluster.SimulatedNSQDs == 0 {
		return
	}
	l.add(Problem{
		Kind: "drill-running", Severity: Note,
		What: "nsqdrill is testing the cluster.",
		Why: fmt.Sprintf("It has registered %s, which publishers and health checks ignore. "+
			"Its topics have the prefix drill-. Its faults may cause other problems.",
			format.Count(*l.cluster.SimulatedNSQDs, "simulated nsqd")),
		Do: "Wait until the drill ends, or interrupt nsqdrill to undo its faults.",
	})
}
