package drill

import (
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

// faultTargets holds the fault targets of one run, so that a second run can use the same ones.
// Upstream NSQ has no leader, so its run cannot choose targets by role.
type faultTargets struct {
	left map[string][]history.Fault // faults not yet replayed, in order, by drill
}

func faultTargetsOf(faults []history.Fault) *faultTargets {
	v := &faultTargets{left: make(map[string][]history.Fault)}
	for _, f := range faults {
		v.left[f.Drill] = append(v.left[f.Drill], f)
	}
	return v
}

// targetsFor returns the targets for f. They are the targets of the drill's next fault in the
// other run if that fault has the same kind, and f.Targets otherwise. t may be nil.
func (t *faultTargets) targetsFor(drill string, f env.Fault) []string {
	if t == nil || len(t.left[drill]) == 0 {
		return f.Targets
	}
	next := t.left[drill][0]
	t.left[drill] = t.left[drill][1:]
	if next.Kind != string(f.Kind) {
		return f.Targets
	}
	return next.Targets()
}
