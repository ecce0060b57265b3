package history

import (
	"slices"
	"time"
)

// turnsBack contains the fault kinds that roll the registry back: to old copies of the data
// directories, to the state of a minority, or to a backup.
var turnsBack = map[string]bool{"restore": true, "recover": true, "rebuild": true}

// A turn is a rollback, after which the registry, its indexes and its terms continue from an
// earlier state. Writes acknowledged since that state may be lost. Producers that have left
// since may reappear until their session grace period expires. Members must still agree with
// each other.
type turn struct {
	from time.Duration // when the first member stopped
	over time.Duration // when the last member's data had been restored
	to   time.Duration // when the cluster was healthy again
}

// turnsOf returns the rollbacks of run in order. It merges overlapping ones.
func turnsOf(run *Run) (all []turn) {
	for i := range run.Faults { // by Begin
		f := &run.Faults[i]
		if !turnsBack[f.Kind] {
			continue
		}
		now := turn{f.Begin, max(f.Begin, f.Began), f.lasted().to}
		if n := len(all); n > 0 && now.from <= all[n-1].to {
			all[n-1].over, all[n-1].to = max(all[n-1].over, now.over), max(all[n-1].to, now.to)
			continue
		}
		all = append(all, now)
	}
	return all
}

// age returns the number of rollbacks completed by t. settled is false during a rollback.
func age(turns []turn, t time.Duration) (n int, settled bool) {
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

// A since is an index or term qualified by the number of preceding rollbacks, because the
// numbers repeat after a rollback.
type since struct {
	turns  int
	number uint64
}

func asOf(turns []turn, t time.Duration, number uint64) since {
	n, _ := age(turns, t)
	return since{n, number}
}

// nextTurn returns the start of the first rollback that is not complete at t, or never.
func (e *evidence) nextTurn(t time.Duration) time.Duration {
	i := slices.IndexFunc(e.turns, func(turn turn) bool { return turn.over > t })
	if i < 0 {
		return never
	}
	return e.turns[i].from
}

// turned adjusts p for later rollbacks. The restored data may lack the registration, so it is
// no longer required. The data may also still contain it, so it is allowed until the session
// grace period expires.
func (e *evidence) turned(p *presence) {
	for _, turn := range e.turns {
		if p.begin < turn.over {
			p.until = min(p.until, turn.from)
			p.gone = max(p.gone, e.afterStalls(turn.to, e.run.Header.Grace+lateGrace))
		}
	}
}

// beforeTurn returns t with only the writes and consistent lookups before the first rollback
// that follows its first write. After a rollback, the topic has a past that its clients do not
// know.
func (e *evidence) beforeTurn(t *topic) *topic {
	if len(e.turns) == 0 || len(t.ops) == 0 {
		return t
	}
	end := e.nextTurn(t.ops[0].Call)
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
