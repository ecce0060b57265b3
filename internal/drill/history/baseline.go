package history

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// maxBaselineFailures is the share of the calls of one kind to one daemon that may fail without a fault.
const maxBaselineFailures = 0.1

// baselineKinds are the kinds of calls that the workload repeats many times a second, and that succeed on
// a healthy cluster.
var baselineKinds = []Kind{Connect, Register, TimedWrite, Lookup, Publish}

// CheckBaseline returns an error if too many of the calls recorded so far have failed. The error has a line
// for each affected daemon and kind of call. Call it before the first fault.
func (r *Recorder) CheckBaseline() error {
	r.mu.Lock()
	ops := r.ops.all()
	r.mu.Unlock()

	calls := make(map[string]int)
	failures := make(map[string][]string)
	for i := range ops {
		op := &ops[i]
		if !slices.Contains(baselineKinds, op.Kind) {
			continue
		}
		class := fmt.Sprintf("%s at %s", op.Kind, op.Node)
		calls[class]++
		if op.Outcome != Done {
			failures[class] = append(failures[class], cmp.Or(op.Error, op.String()))
		}
	}

	var errs []error
	for _, class := range slices.Sorted(maps.Keys(failures)) {
		if failed := failures[class]; float64(len(failed)) > maxBaselineFailures*float64(calls[class]) {
			errs = append(errs, fmt.Errorf("%s: %d of %d calls failed, the first with %q", class, len(failed), calls[class], failed[0]))
		}
	}
	return errors.Join(errs...)
}
