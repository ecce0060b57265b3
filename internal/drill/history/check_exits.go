package history

import (
	"slices"
	"strings"
)

// mayExitDuring contains the fault kinds during which a process may exit by itself, because it
// cannot guarantee durability or detects that it has lost data. A custom fault may kill it.
var mayExitDuring = map[string]bool{
	"disk_full": true, "disk_hang": true, "slow_fsync": true,
	"torn_log": true, "restore": true, "flip_bit": true, "power_cut": true, custom: true,
}

// checkExits checks that no process exits unexpectedly.
func checkExits(e *evidence) []*finding {
	stays := newAvailabilityFinding("cluster/no-process-ends-by-itself",
		"No process exits unexpectedly, except during a fault of its disk.")
	h := &e.run.Header
	stays.seen = len(h.Nodes) + len(h.NSQDs)
	if !h.Watched {
		stays.untested = "this environment cannot detect unexpected process exits"
	}
	allowed := 0
	for i := range h.Exits {
		x := &h.Exits[i]
		if e.mayExit(x) {
			allowed++
			continue
		}
		stays.violate("unexpected exit: %s exited at %s with %s%s; its log ends with: %s",
			x.Node, seconds(x.At), x.How, during(e.run, x.At, x.At), x.last())
	}
	stays.setEvidence("%d processes; %s during a disk fault or a custom fault", stays.seen, numbered(allowed, "tolerated exit"))
	stays.Observed = numbered(stays.violations, "unexpected exit")
	return []*finding{stays}
}

// mayExit reports whether x occurred during a disk fault or a custom fault of the same process.
func (e *evidence) mayExit(x *Exit) bool {
	return slices.ContainsFunc(e.run.Faults, func(f Fault) bool { return mayExitDuring[f.Kind] && f.hits(x.Node) && f.lasts(x.At) })
}

// last returns the most informative part of LogEnd: a panic or fatal error from its first line
// on, or else the last line.
func (x *Exit) last() string {
	text := strings.TrimSpace(x.LogEnd)
	for _, begin := range []string{"panic:", "fatal error:"} {
		if i := strings.Index(text, begin); i >= 0 {
			return text[i:]
		}
	}
	return text[strings.LastIndexByte(text, '\n')+1:]
}
