package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nsqraft/interop/outage"
)

// The goals with the recommended client settings, in seconds.
const publishPauseGoal, plannedPauseGoal, deliveryDelayGoal = 5, 1, 15

// measureOutages applies the faults to the leader's host, whose loss also requires an election.
func measureOutages(b *bench) error {
	var scenarios []outage.Scenario
	for _, fault := range []outage.Fault{outage.Kill, outage.Freeze, outage.HangDisk} {
		scenarios = append(scenarios, outage.Scenario{Fault: fault, Leader: true, Backlog: 1e9})
	}
	for _, fault := range []outage.Fault{outage.Partition, outage.Split} {
		scenarios = append(scenarios, outage.Scenario{Fault: fault, Leader: true})
	}
	return b.hostFailures(scenarios)
}

// measureZoneLosses uses small backlogs, because the benchmark itself forwards each packet between the zones.
func measureZoneLosses(b *bench) error {
	var scenarios []outage.Scenario
	for _, roundTrip := range []time.Duration{2 * time.Millisecond, 60 * time.Millisecond} {
		scenarios = append(scenarios, outage.Scenario{Fault: outage.ZoneLoss, RoundTrip: roundTrip, Backlog: 2e6})
	}
	return b.hostFailures(scenarios)
}

// measurePlannedRestarts uses handlers that outlast the interval between publishes, so that every
// consumer has messages in flight at each stop.
func measurePlannedRestarts(b *bench) error {
	var scenarios []outage.Scenario
	for _, fault := range []outage.Fault{outage.Reboot, outage.RollingRestart} {
		scenarios = append(scenarios, outage.Scenario{Fault: fault, Leader: true, Backlog: 1e9, HandlerTime: 500 * time.Millisecond, DNS: true})
	}
	return b.hostFailures(scenarios)
}

// measureUntunedOutages omits some faults, because each takes minutes.
func measureUntunedOutages(b *bench) error {
	var scenarios []outage.Scenario
	for _, fault := range []outage.Fault{outage.Kill, outage.Freeze, outage.Partition, outage.Split, outage.Restart} {
		scenarios = append(scenarios, outage.Scenario{Fault: fault, Leader: true, Defaults: true})
	}
	return b.hostFailures(scenarios)
}

func (b *bench) hostFailures(scenarios []outage.Scenario) error {
	if err := outage.Available(); err != nil {
		b.report.add(row{Group: b.group, What: "Host failures", Verdict: notMeasured, Note: err.Error()})
		return nil
	}
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	if err := b.buildNSQCtl(); err != nil {
		return err
	}
	for _, s := range scenarios {
		s.NSQCtl = b.nsqctl
		b.hostFailure(s)
	}
	return nil
}

// hostFailure measures one scenario and adds a row with the worst result of each figure.
func (b *bench) hostFailure(s outage.Scenario) {
	name := s.String()
	if s.Backlog >= 1e9 {
		name += fmt.Sprintf(", %d GB queued", s.Backlog/1e9)
	}
	o, ok := b.try(trial{
		name: name, ours: side{name: "nsqraft", bin: b.nsqdBinary}, rounds: usualRounds,
		slow:    s.Fault == outage.ZoneLoss || s.Fault == outage.RollingRestart, // one run has three faults
		figures: []figure{cost(name+": publish pause", seconds), cost(name+": delivery delay", seconds), cost(name+": duplicates", whole)},
		measure: func(version side) ([]float64, error) {
			s.NSQD, s.NSQLookupd, s.Dir = version.bin, b.binary, b.path("outage")
			if version.baseline {
				s.NSQLookupd = filepath.Join(b.baseline, "nsqlookupd")
			}
			if err := os.Mkdir(s.Dir, 0o755); err != nil {
				return nil, err
			}
			result, err := outage.Run(s)
			if err == nil && !b.keep {
				err = os.RemoveAll(s.Dir)
			}
			return []float64{result.PublishPause.Seconds(), result.DeliveryDelay.Seconds(), float64(result.Duplicates + result.BacklogDuplicates)}, err
		},
	})
	if !ok {
		return
	}
	pause, delay, duplicates := slices.Max(o.ours[0]), slices.Max(o.ours[1]), int(slices.Max(o.ours[2]))
	r := row{Group: b.group, What: name, Ours: fmt.Sprintf("pause %.1f s, delay %.1f s, %s", pause, delay, counted(duplicates, "duplicate"))}
	r.PublishPause, r.DeliveryDelay = pause, delay
	planned := pause < plannedPauseGoal && duplicates == 0
	switch {
	case s.Defaults:
	case s.Fault == outage.Reboot: // messages wait for a rebooting host, and none of those is timed
		r.Ours = fmt.Sprintf("pause %.1f s, %s", pause, counted(duplicates, "duplicate"))
		r.Goal = fmt.Sprintf("pause < %d s, no duplicates", plannedPauseGoal)
		r.Verdict = verdict(planned)
	case s.Fault == outage.RollingRestart:
		r.Goal = fmt.Sprintf("pause < %d s, delay ≤ %d s, no duplicates", plannedPauseGoal, deliveryDelayGoal)
		r.Verdict = verdict(planned && delay <= deliveryDelayGoal)
	case s.Fault == outage.ZoneLoss:
		r.Goal = fmt.Sprintf("pause ≤ %d s", publishPauseGoal)
		r.Verdict = verdict(pause <= publishPauseGoal)
	default:
		r.Goal = fmt.Sprintf("pause ≤ %d s, delay ≤ %d s", publishPauseGoal, deliveryDelayGoal)
		r.Verdict = verdict(pause <= publishPauseGoal && delay <= deliveryDelayGoal)
	}
	b.report.add(r)
}
