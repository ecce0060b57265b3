package replica

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/cluster"
)

const (
	// lossFor is how long /cluster tells that an nsqd has lost messages.
	lossFor = 24 * time.Hour
	// takeoverTime is in what time an nsqd has all messages of another in its own topics, and copies of them.
	takeoverTime = 10 * time.Minute
	// mostRenewed bounds the entries of a kind that stay in the journal for as long as they
	// matter. It is little beside what the journal holds: else they would push out each other.
	mostRenewed = 250
)

// A memory is what the journal says last of an nsqd, if that matters still.
type memory[T any] struct {
	note  fsm.Note
	first uint64 // the index at which it was recorded first
	nsqd  string
	what  T
}

// memories returns what the entries whose ids begin with prefix say last of each nsqd, in their
// order. read returns of whom one is, and whether it matters.
func memories[T any](v *fsm.View, prefix string, read func(*T) (nsqd string, matters bool)) (all []memory[T]) {
	last := make(map[string]uint64) // by nsqd
	for _, n := range v.Journal() {
		m := memory[T]{note: n, first: firstIndex(&n)}
		if !strings.HasPrefix(n.ID, prefix) || json.Unmarshal(n.Text, &m.what) != nil {
			continue
		}
		matters := false
		if m.nsqd, matters = read(&m.what); m.first < last[m.nsqd] {
			continue // it was renewed while there was news
		}
		last[m.nsqd] = m.first
		all = slices.DeleteFunc(all, func(other memory[T]) bool { return other.nsqd == m.nsqd })
		if matters {
			all = append(all, m)
		}
	}
	return all
}

func firstIndex(n *fsm.Note) uint64 {
	_, indexes, _ := strings.Cut(n.ID, cluster.Renewed)
	text, _, _ := strings.Cut(indexes, "/")
	if first, err := strconv.ParseUint(text, 10, 64); err == nil {
		return first
	}
	return n.Index
}

func absences(v *fsm.View, now time.Time) []memory[cluster.Absence] {
	return memories(v, cluster.AbsencePrefix, func(a *cluster.Absence) (string, bool) {
		return a.NSQD, !a.Over && now.Sub(a.Since) < strayFor
	})
}

// Absences returns what the journal says last of each nsqd that went without a word within
// strayFor of now, in the order in which they went. Some may be back.
func Absences(v *fsm.View, now time.Time) []cluster.Absence { return said(absences(v, now)) }

// losses returns which nsqds have come back without all of their messages, within lossFor of now.
func losses(v *fsm.View, now time.Time) []cluster.Loss { return said(lossesIn(v, now)) }

// takenOver returns the copies that another nsqd delivers since strayFor of now, unless their owner has had
// others since.
func takenOver(v *fsm.View, now time.Time) []memory[cluster.Copy] {
	return memories(v, cluster.CopyPrefix, func(c *cluster.Copy) (string, bool) { return c.ID, c.Taken && now.Sub(c.Since) < strayFor })
}

// taken returns the copies that another nsqd delivers since lossFor of now, and apart those whose owner has
// been back: it has copies again, or has gone once more with what came since.
func taken(v *fsm.View, now time.Time) (taken, returned []cluster.Copy) {
	absent := Absences(v, now)
	for _, c := range said(takenOver(v, now)) {
		last := v.Copy(c.ID)
		again := slices.ContainsFunc(absent, func(a cluster.Absence) bool { return a.NSQD == c.NSQD && a.Since.After(c.Since) })
		switch {
		case now.Sub(c.Since) >= lossFor:
		case again || last.Index > 0 && !last.Taken:
			returned = append(returned, c)
		default:
			taken = append(taken, c)
		}
	}
	return taken, returned
}

// HalfTaken returns the copies of which nobody may deliver all: the nsqd that was to do so went itself soon after.
func HalfTaken(v *fsm.View, now time.Time) []cluster.Copy {
	absent, back := Absences(v, now), listed(v)
	return slices.DeleteFunc(said(takenOver(v, now)), func(c cluster.Copy) bool {
		return back[c.Keeper] || !slices.ContainsFunc(absent, func(a cluster.Absence) bool { return a.NSQD == c.Keeper && a.Since.Sub(c.Since) < takeoverTime })
	})
}

func lossesIn(v *fsm.View, now time.Time) []memory[cluster.Loss] {
	return memories(v, cluster.LossPrefix, func(l *cluster.Loss) (string, bool) { return l.NSQD, now.Sub(l.Since) < lossFor })
}

func said[T any](memories []memory[T]) (all []T) {
	for _, m := range memories {
		all = append(all, m.what)
	}
	return all
}

// stillAbsent returns the Absences of nsqds that have not registered since. A stray is absent too,
// though nobody saw it go: the members it was connected to had gone. Nobody misses one whose messages another
// delivers, once that has been told for lossFor.
func stillAbsent(v *fsm.View, now time.Time) []cluster.Absence {
	absent := Absences(v, now)
	for _, s := range v.Strays() {
		address := Announced(s.Producer)
		if now.Sub(s.Since) < strayFor && !slices.ContainsFunc(absent, func(a cluster.Absence) bool { return a.NSQD == address }) {
			absent = append(absent, cluster.Absence{NSQD: address, Since: s.Since.UTC()})
		}
	}
	if len(absent) == 0 {
		return nil
	}
	back, half := listed(v), HalfTaken(v, now)
	told := slices.DeleteFunc(said(takenOver(v, now)), func(c cluster.Copy) bool { return now.Sub(c.Since) < lossFor || slices.Contains(half, c) })
	return slices.DeleteFunc(absent, func(a cluster.Absence) bool {
		return back[a.NSQD] || slices.ContainsFunc(told, func(c cluster.Copy) bool { return c.NSQD == a.NSQD && a.Since.Before(c.Since) })
	})
}

// Registered reports whether an nsqd with that HTTP address is.
func Registered(v *fsm.View, address string) bool { return listed(v)[address] }

// listed returns the HTTP addresses of all nsqds that are registered.
func listed(v *fsm.View) map[string]bool {
	all := make(map[string]bool)
	for p := range v.Producers() {
		all[Announced(p.Info)] = true
	}
	return all
}

// Renewals returns mutations that write anew what the journal says of nsqds that are missed, or have
// lost messages, where that is about to fall out of it; also who delivers what the missed ones had. Those of
// all members are the same.
func Renewals(v *fsm.View, now time.Time) (all []*fsmpb.Mutation) {
	fading := v.JournalFading()
	if fading == 0 {
		return nil
	}
	absent, taken := fadingOf(absences(v, now), fading), fadingOf(takenOver(v, now), fading)
	if len(absent)+len(taken) > 0 {
		back := listed(v)
		absent = slices.DeleteFunc(absent, func(m memory[cluster.Absence]) bool { return back[m.nsqd] })
		taken = slices.DeleteFunc(taken, func(m memory[cluster.Copy]) bool { return back[m.what.NSQD] })
	}
	return slices.Concat(renewals(absent), renewals(taken), renewals(fadingOf(lossesIn(v, now), fading)))
}

// fadingOf returns those of the newest memories that were recorded until that index.
func fadingOf[T any](all []memory[T], index uint64) []memory[T] {
	all = all[max(0, len(all)-mostRenewed):]
	return slices.DeleteFunc(all, func(m memory[T]) bool { return m.note.Index > index })
}

func renewals[T any](memories []memory[T]) (all []*fsmpb.Mutation) {
	for _, m := range memories {
		id, _, _ := strings.Cut(m.note.ID, cluster.Renewed)
		id += cluster.Renewed + strconv.FormatUint(m.first, 10) + "/" + strconv.FormatUint(m.note.Index, 10)
		all = append(all, fsm.Record(id, m.note.Text))
	}
	return all
}
