package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

// AdminFiles sets the files that nsqadmins have not applied, by address. A View does not include
// nsqadmins. Each call replaces the previous map.
func (c *Checker) AdminFiles(files map[string][]cluster.UnappliedFile) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.adminFiles = files
}

// reloads reports the files and flags that the responding daemons have not applied.
func (e *evaluation) reloads() {
	seen := make(map[string]bool) // members, by instance
	member := func(m *clusterinfo.Member, subject string) {
		if len(m.UnappliedFiles)+len(m.IgnoredFlags) > 0 && !seen[m.ID+" "+m.Instance] {
			seen[m.ID+" "+m.Instance] = true
			e.unapplied(Problem{Lookupd: subject}, "nsqlookupd "+subject, m.UnappliedFiles)
			e.ignoredFlags(Problem{Lookupd: subject}, "nsqlookupd "+subject, m.IgnoredFlags)
		}
	}

	// Every status is used, because a member whose files are outdated may be partitioned from the leader.
	for _, u := range e.view.Lookupds {
		if c := u.Status(); c != nil {
			for _, m := range c.Members {
				if c.Role == "alone" {
					member(m, u.Address)
				} else {
					member(m, m.ID)
				}
			}
		}
	}

	for _, n := range e.view.Nodes {
		if !n.Stale() && n.Stats != nil {
			e.unapplied(Problem{NSQD: n.Address}, "nsqd "+n.Address, n.Stats.UnappliedFiles)
			e.ignoredFlags(Problem{NSQD: n.Address}, "nsqd "+n.Address, n.Stats.IgnoredFlags)
		}
	}

	for _, address := range slices.Sorted(maps.Keys(e.checker.adminFiles)) {
		e.unapplied(Problem{}, "nsqadmin "+address, e.checker.adminFiles[address])
	}
}

// unapplied reports the files of one daemon. subject has the fields that identify it.
func (e *evaluation) unapplied(subject Problem, daemon string, files []cluster.UnappliedFile) {
	failed := subject
	var names, causes []string
	for _, f := range files {
		since := time.Unix(f.Since, 0)
		if since.After(e.view.At) { // the daemon's clock is ahead
			since = time.Time{}
		}

		if f.Reason == cluster.FileNeedsRestart {
			p := subject
			p.Kind = KindRestartRequired
			p.Severity = Note
			p.Since = since
			p.What = fmt.Sprintf("%s needs a restart to apply %s.", daemon, f.File)
			p.Why = "Cause: " + f.Cause + "."
			p.Do = "A reload applies only log_level. Restart the daemon, or undo the change and send it SIGHUP."
			e.add(p)
			continue
		}

		names = append(names, f.File)
		causes = append(causes, "Cause: "+strings.TrimSuffix(f.Cause, ".")+".")
		if failed.Since.IsZero() || (!since.IsZero() && since.Before(failed.Since)) {
			failed.Since = since
		}
	}

	if names == nil {
		return
	}
	failed.Kind = KindReloadFailed
	failed.Severity = Degraded
	failed.What = fmt.Sprintf("%s could not reload %s.", daemon, format.List(names))
	failed.Why = "The previous content remains in use. " + strings.Join(causes, " ")
	failed.Do = "Correct the file and send the daemon SIGHUP. " +
		"Restart it only to apply a change that requires a restart, because an invalid file prevents the start."
	e.add(failed)
}
