package health

import (
	"fmt"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/progress"
)

func diskHangs(n *clusterinfo.Node) bool { return n.Stats != nil && n.Stats.DiskHung > 0 }

// hungDisk reports n, whose disk hangs.
func (e *evaluation) hungDisk(n *clusterinfo.Node) {
	age := progress.Duration(n.Stats.DiskHung)
	p := Problem{Kind: KindDiskHung, Severity: Degraded, NSQD: n.Address, Since: e.ago(age),
		What: fmt.Sprintf("The disk of nsqd %s hangs.", n.Address),
		Why:  "An operation has been blocked for " + format.Span(age.Round(time.Second)) + ". ",
		Do:   "Check the volume of its --data-path and the kernel log. nsqd continues when the disk responds; a restart does not help."}
	if unhealthy(n) {
		p.Severity = Down
		p.Why += "The nsqd is not ready for publishes."
	} else {
		p.Why += "The nsqd still accepts messages into memory."
	}
	if f := n.Failover; f != nil {
		p.What += " Its messages have failed over to nsqd " + f.Keeper + "."
	}
	e.add(p)
}

// followsFromHungDisk reports whether a hung disk of the same nsqd explains p.
func followsFromHungDisk(p *Problem) bool {
	return p.Kind == KindDiskFailed || p.Kind == KindNoCopies || p.reason == progress.NotReplicated || p.reason == progress.WriteFailed
}
