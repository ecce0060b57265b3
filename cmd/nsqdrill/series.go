package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"nsqraft/internal/drill/report"
)

// seriesPattern matches the subdirectories that hold the runs of a series.
const seriesPattern = "upgrade-[0-9]*"

// isSeries reports whether each repetition needs a new cluster. The drill does not downgrade
// the members that it has upgraded.
func (t *runFlags) isSeries() bool {
	return t.place.olderBinDir != "" && t.opts.Times > 1
}

// runSeries upgrades --times new clusters, and writes each run and its report to a subdirectory.
// It returns the summary, which is nil if no run finished. It may return both a summary and an
// error.
func (p *program) runSeries(ctx context.Context, t *runFlags) (*report.Report, error) {
	var series report.Series
	digits := len(fmt.Sprint(t.opts.Times))
	for i := 0; i < t.opts.Times && ctx.Err() == nil; i++ {
		one := *t
		one.opts.Times = 1
		one.opts.Seed = t.opts.Seed + uint64(i)
		dir := filepath.Join(t.out, fmt.Sprintf("upgrade-%0*d", digits, i+1))
		fmt.Fprintf(p.stderr, "upgrade %d of %d: starting a new cluster with the older version\n", i+1, t.opts.Times)
		r, err := p.runOnCluster(ctx, &one, dir, false, nil)
		if err == nil {
			err = r.Write(dir)
		}
		if err != nil {
			return series.Summary(), fmt.Errorf("upgrade %d of %d: %w", i+1, t.opts.Times, err)
		}
		p.say(series.Add(r).Sentence)
	}
	return series.Summary(), nil
}

// recheckSeries checks each run of the series in dir, and writes its report below out. It returns
// nil if dir holds no series.
func recheckSeries(ctx context.Context, dir, out string) (*report.Report, error) {
	names, err := entriesMatching(dir, seriesPattern)
	if err != nil {
		return nil, err
	}
	var series report.Series
	for _, name := range names {
		r, err := recheckPart(ctx, dir, out, name)
		if err := errors.Join(err, ctx.Err()); err != nil {
			return nil, err
		}
		series.Add(r)
	}
	return series.Summary(), nil
}
