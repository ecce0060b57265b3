package main

import (
	"cmp"
	"fmt"
	"time"
)

// fsyncsPerPublishGoal applies to each host.
const fsyncsPerPublishGoal = 0.3

// measureFsyncsPerPublish shows how many publishes share an fsync on a disk that is as slow as a cloud volume.
func measureFsyncsPerPublish(b *bench) error {
	if _, err := fsyncTracepoint(b.temp); err != nil {
		b.report.add(row{Group: b.group, What: "Fsyncs per publish", Verdict: notMeasured, Note: err.Error()})
		return nil
	}
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	deferred := services
	deferred.deferral = 100 * time.Millisecond
	b.addFsyncRows(services, false, "PUB")
	b.addFsyncRows(deferred, false, "DPUB")
	b.addFsyncRows(services, true, "`--copies=2`, primary", "`--copies=2`, replica")
	return nil
}

// addFsyncRows adds one row per nsqd. names has the primary's first.
func (b *bench) addFsyncRows(w workload, replicated bool, names ...string) {
	t := trial{ours: b.sides()[0], rounds: usualRounds, measure: func(s side) (results []float64, err error) {
		err = withSlowFsyncs(time.Millisecond, func() (err error) {
			results, err = b.runCountingFsyncs(w, configuration{ours: []string{syncEach}, replicated: replicated}, s)
			return err
		})
		return results, err
	}}
	for _, name := range names {
		t.figures = append(t.figures, cost("Fsyncs per publish: "+name, hundredths))
	}
	t.figures = append(t.figures, figure{what: "Publishes with slow fsyncs: " + names[0]})
	o, ok := b.try(t)
	if !ok {
		return
	}
	for n, f := range t.figures[:len(names)] {
		b.report.add(row{
			Group: b.group, What: f.what, Ours: f.show(o.ours[n]), Note: "publishes: " + o.ours[len(names)].String(),
			Goal: fmt.Sprint("≤ ", fsyncsPerPublishGoal), Verdict: verdict(o.ours[n].median() <= fsyncsPerPublishGoal),
		})
	}
}

// runCountingFsyncs returns the fsyncs per publish of the nsqd and of any replica, followed by the
// publishes per second.
func (b *bench) runCountingFsyncs(w workload, c configuration, s side) (results []float64, err error) {
	defer b.scope()()
	d, err := b.startConfigured(w, c, s)
	if err != nil {
		return nil, err
	}
	defer d.end()
	nsqds := []*daemon{d}
	if d.keeper != nil {
		nsqds = append(nsqds, d.keeper)
	}
	app := newApplication(w, "topic-", nsqds[:1])
	defer app.stop()
	if err := app.start(b.window); err != nil {
		return nil, err
	}
	counters := make([]fsyncCounter, len(nsqds))
	for i, d := range nsqds {
		defer counters[i].close()
		if err := counters[i].attach(d.PID(), d.data); err != nil {
			return nil, err
		}
	}
	measured, err := app.measure(time.Duration(w.windows) * b.window)
	for i := range counters {
		calls, readErr := counters[i].read()
		results, err = append(results, float64(calls)/float64(measured.publishes)), cmp.Or(err, readErr)
	}
	return append(results, perSecond(measured.publishes, measured.took)), cmp.Or(err, app.conclude(&measured))
}
