package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"nsqraft/interop/outage"
)

// The goals with the recommended client settings, in seconds.
const publishPauseGoal, deliveryDelayGoal = 5, 15

// measureOutages applies the faults to the leader's host, whose loss also requires an election.
func measureOutages(b *bench) error {
	var scenarios []outage.Scenario
	for _, fault := range outage.BacklogFaults {
		scenarios = append(scenarios, outage.Scenario{Fault: fault, Leader: true, Backlog: 1e9})
	}
	for _, fault := range []outage.Fault{outage.Partition, outage.Split} {
		scenarios = append(scenarios, outage.Scenario{Fault: fault, Leader: true})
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
	if s.Backlog > 0 {
		name += fmt.Sprintf(", %d GB queued", s.Backlog/1e9)
	}
	o, ok := b.try(trial{
		name: name, ours: side{name: "nsqraft", bin: b.nsqdBinary}, rounds: usualRounds,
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
			return []float64{result.PublishPause.Seconds(), result.DeliveryDelay.Seconds(), float64(result.Duplicates + result.BacklogDuplicates)}, err
		},
	})
	if !ok {
		return
	}
	pause, delay := slices.Max(o.ours[0]), slices.Max(o.ours[1])
	r := row{Group: b.group, What: name, Ours: fmt.Sprintf("pause %.1f s, delay %.1f s, %s", pause, delay, counted(int(slices.Max(o.ours[2])), "duplicate"))}
	r.PublishPause, r.DeliveryDelay = pause, delay
	switch {
	case s.Defaults:
	case s.Fault == outage.Reboot:
		// Messages wait for a rebooting host, so their delay is its downtime. The summary of lost hosts omits it.
		r.DeliveryDelay = 0
		r.Goal = fmt.Sprintf("pause ≤ %d s", publishPauseGoal)
		r.Verdict = verdict(pause <= publishPauseGoal)
	default:
		r.Goal = fmt.Sprintf("pause ≤ %d s, delay ≤ %d s", publishPauseGoal, deliveryDelayGoal)
		r.Verdict = verdict(pause <= publishPauseGoal && delay <= deliveryDelayGoal)
	}
	b.report.add(r)
}
