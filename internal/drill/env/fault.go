package env

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// undo reverts one fault. It may be called again after a failure, and when the fault is no
// longer in effect.
type undo func(context.Context) error

// An activeFault is an active fault.
type activeFault struct {
	fault Fault
	undo  undo // nil for a network fault, which ends when it is removed from the list
}

// activeFaults holds the active faults in the order of injection.
type activeFaults struct{ list []activeFault }

func (a *activeFaults) add(f Fault, u undo) { a.list = append(a.list, activeFault{f, u}) }

// begun converts the results of injecting f into the results of Env.Begin. It adds f to the
// list if the injection succeeded or left something to undo.
func (a *activeFaults) begun(f Fault, u undo, verified bool, err error) (bool, error) {
	if err == nil || u != nil {
		a.add(f, u)
	}
	if err != nil {
		return false, fmt.Errorf("%s: %w", f, err)
	}
	return verified, nil
}

// take removes and returns the newest active fault with f's kind and targets.
func (a *activeFaults) take(f Fault) (activeFault, bool) {
	for i := len(a.list) - 1; i >= 0; i-- {
		if l := a.list[i]; l.fault.Kind == f.Kind && slices.Equal(l.fault.Targets, f.Targets) {
			a.list = slices.Delete(a.list, i, i+1)
			return l, true
		}
	}
	return activeFault{}, false
}

// faults returns the active faults.
func (a *activeFaults) faults() []Fault {
	var all []Fault
	for _, l := range a.list {
		all = append(all, l.fault)
	}
	return all
}

// end undoes f. If that fails, f stays in the list so that Heal can retry.
func (a *activeFaults) end(ctx context.Context, f Fault) error {
	l, ok := a.take(f)
	if !ok {
		return fmt.Errorf("end %s: the fault is not active", f)
	}
	if l.undo == nil {
		return nil
	}
	if err := l.undo(ctx); err != nil {
		a.list = append(a.list, l)
		return fmt.Errorf("end %s: %w", f, err)
	}
	return nil
}

// endAll undoes all active faults, newest first.
func (a *activeFaults) endAll(ctx context.Context) error { return a.endKinds(ctx, Kinds()...) }

// endKinds undoes the active faults of the given kinds, newest first.
func (a *activeFaults) endKinds(ctx context.Context, kinds ...Kind) error {
	var errs []error
	for _, f := range slices.Backward(a.faults()) {
		if slices.Contains(kinds, f.Kind) {
			errs = append(errs, a.end(ctx, f))
		}
	}
	return errors.Join(errs...)
}

// String returns the kind and targets, such as "kill n1,n2".
func (f Fault) String() string { return string(f.Kind) + " " + strings.Join(f.Targets, ",") }

// check returns an error if f is invalid in every environment. nodes and nsqds are the names
// of the members and of the nsqds.
func (f Fault) check(nodes, nsqds []string) error {
	for i, t := range f.Targets {
		switch {
		case !slices.Contains(nodes, t) && !slices.Contains(nsqds, t):
			return fmt.Errorf("%s: unknown target %s", f, t)
		case slices.Contains(f.Targets[:i], t):
			return fmt.Errorf("%s: %s is named twice", f, t)
		case f.betweenNodes() && !slices.Contains(nodes, t):
			return fmt.Errorf("%s: %s is not an nsqlookupd", f, t)
		case (f.Kind == Drain || f.Kind == CutOff) && !slices.Contains(nsqds, t):
			return fmt.Errorf("%s: %s is not an nsqd", f, t)
		}
	}

	needsAmount := slices.Contains([]Kind{Drain, Delay, SlowFsync, Throttle}, f.Kind) || f.ofClock()
	needsPercent := f.Kind == Loss || f.Kind == Reorder || f.Kind == Throttle
	switch {
	case !slices.Contains(Kinds(), f.Kind):
		return fmt.Errorf("unknown fault kind %q", f.Kind)
	case len(f.Targets) == 0:
		return fmt.Errorf("%s needs a target", f.Kind)
	case f.directed() && len(f.Targets) != 2:
		return fmt.Errorf("%s: requires two targets, the sender and the receiver", f)
	case f.Kind == Rebuild && len(f.Targets) < len(nodes):
		return fmt.Errorf("%s: the targets must include all members", f)
	case (f.Kind == Split || f.Kind == Recover) && len(f.Targets) >= len(nodes):
		return fmt.Errorf("%s: at least one member must not be a target", f)
	case needsAmount && f.Amount == 0:
		return fmt.Errorf("%s: requires a duration", f)
	case f.Kind == Thin && f.Rate <= 0:
		return fmt.Errorf("%s: requires a positive bit rate", f)
	case (f.Amount < 0 && !f.ofClock()) || f.Jitter < 0:
		return fmt.Errorf("%s: the duration and jitter must not be negative", f)
	case needsPercent && (f.Percent < 1 || f.Percent > 100):
		return fmt.Errorf("%s: the percentage must be between 1 and 100, not %d", f, f.Percent)
	}
	return nil
}

// directed reports whether f affects one link, from Targets[0] to Targets[1].
func (f Fault) directed() bool { return f.Kind == Cut || f.Kind == OneWay }

// ofClock reports whether f is a clock fault, whose Amount may be negative.
func (f Fault) ofClock() bool { return f.Kind == ClockJump || f.Kind == LateClock }

// betweenNodes reports whether f can target only members, because it affects their Raft links
// or data.
func (f Fault) betweenNodes() bool {
	switch f.Kind {
	case Isolate, Cut, Deaf, Mute, Inbound, OneWay, BlackHole, Split, Delay, Thin, Loss, Reorder,
		TornLog, FlipBit, Replace, Remove, Cramped, Copy, Restore, Recover, Rebuild, Upgrade:
		return true
	}
	return false
}

// each calls do for all targets concurrently. It returns an undo for all of them, and whether
// every effect was verified. If any call fails, each undoes the others. The undo returned with
// an error is nil unless that cleanup failed too; the caller must then keep it.
func each(ctx context.Context, targets []string, do func(target string) (undo, bool, error)) (undo, bool, error) {
	undos := make([]undo, len(targets))
	seen := make([]bool, len(targets))
	errs := make([]error, len(targets))
	var wg sync.WaitGroup
	for i, t := range targets {
		wg.Go(func() { undos[i], seen[i], errs[i] = do(t) })
	}
	wg.Wait()

	all := func(ctx context.Context) error {
		errs := make([]error, len(undos))
		var wg sync.WaitGroup
		for i, u := range undos {
			if u != nil {
				wg.Go(func() { errs[i] = u(ctx) })
			}
		}
		wg.Wait()
		return errors.Join(errs...)
	}

	if err := errors.Join(errs...); err != nil {
		undone := all(context.WithoutCancel(ctx))
		if undone != nil {
			return all, false, errors.Join(err, undone)
		}
		return nil, false, err
	}
	return all, !slices.Contains(seen, false), nil
}
