package history

import (
	"slices"
	"time"
)

// rollsBack contains the fault kinds that roll the registry back: to old copies of the data
// directories, to the state of a minority, or to a backup.
var rollsBack = map[string]bool{"restore": true, "recover": true, "rebuild": true}

// RollsBack reports whether faults of the given kind roll the registry back.
func RollsBack(kind string) bool { return rollsBack[kind] }

// A rollback is an event after which the registry, its indexes and its terms continue from an
// earlier state. Writes acknowledged since that state may be lost. Producers that have left
// since may reappear until their session grace period expires. Members must still agree with
// each other.
type rollback struct {
	from time.Duration // when the first member stopped
	over time.Duration // when the last member's data had been restored
	to   time.Duration // when the cluster was healthy again
}

// rollbacksOf returns the rollbacks of run in order. It merges overlapping ones.
func rollbacksOf(run *Run) (all []rollback) {
	for i := range run.Faults { // by Begin
		f := &run.Faults[i]
		if !rollsBack[f.Kind] {
			continue
		}
		now := rollback{f.Begin, max(f.Begin, f.Began), f.lasted().to}
		if n := len(all); n > 0 && now.from <= all[n-1].to {
			all[n-1].over, all[n-1].to = max(all[n-1].over, now.over), max(all[n-1].to, now.to)
			continue
		}
		all = append(all, now)
	}
	return all
}

// rollbackCount returns the number of rollbacks completed by t. settled is false during a rollback.
func rollbackCount(turns []rollback, t time.Duration) (n int, settled bool) {
	for _, turn := range turns {
		switch {
		case t >= turn.over:
			n++
		case t >= turn.from:
			return n, false
		}
	}
	return n, true
}

// An epochNumber is an index or term qualified by the number of preceding rollbacks, because the
// numbers repeat after a rollback.
type epochNumber struct {
	turns  int
	number uint64
}

func asOf(turns []rollback, t time.Duration, number uint64) epochNumber {
	n, _ := rollbackCount(turns, t)
	return epochNumber{n, number}
}

// nextRollback returns the start of the first rollback that is not complete at t, or never.
func (e *evidence) nextRollback(t time.Duration) time.Duration {
	i := slices.IndexFunc(e.rollbacks, func(turn rollback) bool { return turn.over > t })
	if i < 0 {
		return never
	}
	return e.rollbacks[i].from
}

// adjustForRollbacks adjusts p for later rollbacks. The restored data may lack the registration, so it is
// no longer required. The data may also still contain it, so it is allowed until the session
// grace period expires.
func (e *evidence) adjustForRollbacks(p *presence) {
	for _, turn := range e.rollbacks {
		if p.begin < turn.over {
			p.until = min(p.until, turn.from)
			p.gone = max(p.gone, e.afterStalls(turn.to, e.run.Header.Grace+lateGrace))
			if p.gone > p.removed {
				p.removed = never // the removal may have been rolled back
			}
		}
	}
}

// beforeRollback returns t with only the writes and consistent lookups before the first rollback
// that follows its first write. After a rollback, the topic has a past that its clients do not
// know.
func (e *evidence) beforeRollback(t *topic) *topic {
	if len(e.rollbacks) == 0 || len(t.ops) == 0 {
		return t
	}
	end := e.nextRollback(t.ops[0].Call)
	short := *t
	short.ops = nil
	for _, op := range t.ops {
		switch {
		case op.Call >= end:
		case op.Return >= end:
			cut := *op
			cut.Outcome = Unknown
			short.ops = append(short.ops, &cut)
		default:
			short.ops = append(short.ops, op)
		}
	}
	short.consistent = slices.DeleteFunc(slices.Clone(t.consistent), func(l *Op) bool { return l.Return >= end })
	return &short
}
