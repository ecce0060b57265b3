package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"nsqraft/internal/drill/report"
)

// repeatNarrowMisses repeats the drills of r that missed a time bound narrowly or on a busy machine,
// on a new cluster, and adds the result to r. It repeats nothing where the user has chosen exactly
// which faults to inject: a custom fault, or a cluster that is not made of local processes. It does
// not repeat an upgrade either, which needs a new cluster for each repetition.
func (p *program) repeatNarrowMisses(ctx context.Context, t *runFlags, r *report.Report) error {
	drills := r.NarrowMisses()
	userChoseFaults := !t.place.local() || t.opts.Custom != nil
	upgrades := t.place.olderBinDir != ""
	if len(drills) == 0 || userChoseFaults || upgrades || ctx.Err() != nil {
		return nil
	}
	names := strings.Join(drills, ", ")
	p.say(fmt.Sprintf("a time bound was missed narrowly or on a busy machine; repeating %s %d times", names, report.Repetitions))
	again := *t
	again.opts.Drills = drills
	again.opts.Times = report.Repetitions
	dir := filepath.Join(t.out, report.RepetitionDir)
	repetition, err := p.runOnCluster(ctx, &again, dir, false, nil)
	if err == nil {
		err = repetition.Write(dir)
	}
	if err != nil {
		return fmt.Errorf("repeat %s: %w", names, err)
	}
	r.AddRepetition(repetition)
	return nil
}
