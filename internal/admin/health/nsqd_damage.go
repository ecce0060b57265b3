package health

import (
	"fmt"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/progress"
)

// damage reports the messages that n has skipped as damaged, and its .bad files. The files alone are a note,
// because upstream nsqd also leaves them without corruption.
func (e *evaluation) damage(n *clusterinfo.Node) {
	if n.Stats == nil {
		return
	}
	d := n.Stats.Damage

	if age := progress.Duration(d.Since); d.Messages > 0 && age < lossReportedFor {
		outcome := "Without replication, such messages are lost."
		if n.Replication() != nil {
			outcome = "Its replica restores those that it has."
		}
		e.add(Problem{Kind: KindMessagesDamaged, Severity: Degraded, NSQD: n.Address, Since: e.ago(age), Size: d.Messages,
			What: fmt.Sprintf("nsqd %s has skipped damaged messages.", n.Address),
			Why: fmt.Sprintf("It could not read %s since its start, most recently in %s. %s",
				format.Count(d.Messages, "message"), strings.Replace(d.LastQueue, ":", "/", 1), outcome),
			Do: "Check its disk, and that no other program changes its --data-path. " +
				"Its log names the files. " +
				"Publish the lost messages again."})
	}

	if d.BadFiles > 0 {
		e.add(Problem{Kind: KindBadFiles, Severity: Note, NSQD: n.Address,
			What: fmt.Sprintf("nsqd %s keeps unreadable data in .bad files.", n.Address),
			Why:  fmt.Sprintf("It has %s with %s.", format.Count(d.BadFiles, "file"), format.Size(d.BadBytes)),
			Do:   "Inspect the files named *.bad in its --data-path, and then delete them. nsqd does not need them."})
	}
}
