package main

import (
	"errors"
	"fmt"
	"slices"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
)

// A redrivePlan fixes how many messages a redrive moves on each nsqd. Messages that arrive later
// stay in the source, so a message that fails again is not moved twice.
type redrivePlan struct {
	clusterinfo.DeadLetterChange
	results []redriveResult              // one for each nsqd that has, or may have, the source
	planned clusterinfo.DeadLetterGroups // the messages to move, before --limit
	unknown int64                        // selected messages that stay because their origin is unknown
	notes   []string

	// risky requires a confirmation. doubtful asks for one only on a terminal, because scripts rely on
	// --to moving such messages.
	risky, doubtful bool
}

func (pl *redrivePlan) destination() string { return pl.To + "/" + pl.ToChannel }

func (pl *redrivePlan) notef(format string, args ...any) {
	pl.notes = append(pl.notes, fmt.Sprintf(format, args...))
}

func (pl *redrivePlan) isDestination(g wire.DeadLetterGroup) bool {
	return g.Topic == pl.To && g.Channel == pl.ToChannel
}

// moves reports whether the redrive moves the messages of a group.
func (pl *redrivePlan) moves(g wire.DeadLetterGroup) bool {
	if pl.To == "" {
		return clusterinfo.HasOrigin(g)
	}
	return pl.AnySource || !clusterinfo.HasOrigin(g) || pl.isDestination(g)
}

// planRedrive returns the plan for the valid options o and the counted selection s, whose sum is
// selected. destination is nil without --to.
func planRedrive(
	s *deadLetterSet, selected clusterinfo.DeadLetterGroups, destination *clusterinfo.Channel, o *redriveOptions,
) *redrivePlan {
	pl := &redrivePlan{
		DeadLetterChange: clusterinfo.DeadLetterChange{DeadLetters: s.DeadLetters, To: o.to, ToChannel: o.channel},
		results:          []redriveResult{}, notes: s.notes,
	}
	if destination != nil {
		// The policy counts too: a second run must not give the destination what the first has left.
		status := destination.Policy
		isSource := slices.ContainsFunc(selected, pl.isDestination) ||
			(status != nil && status.Applied != nil && status.Applied.DeadLetterTopic == pl.Topic)
		namesOther := pl.Filter.SourceChannel != "" || (pl.Filter.SourceTopic != "" && pl.Filter.SourceTopic != pl.To)
		pl.AnySource = !isSource || namesOther
	}

	var unready int64
	var left clusterinfo.DeadLetterGroups
	overflows := make(clusterinfo.Overflows)
	limit := o.limit
	for i := range s.Holders {
		h := &s.Holders[i]
		if errors.Is(h.Err, clusterinfo.ErrNoOrigins) && destination != nil && o.IsZero() {
			h.Err = nil // an upstream nsqd is no obstacle unless it has messages to move
			if h.Ready > 0 {
				h.Err = clusterinfo.ErrNoRedrive
			}
		}

		r := redriveResult{NSQD: h.Node.Address, Queued: h.Ready, Outcome: "planned"}
		if h.Err != nil {
			r.fail(h.Err)
			pl.results = append(pl.results, r)
			continue
		}

		moved, others := h.Groups.Split(pl.moves)
		r.Selected = min(moved.Total(), r.Queued, limit)
		r.plain = destination != nil && o.IsZero() && !slices.ContainsFunc(h.Groups, clusterinfo.HasOrigin)
		pl.results = append(pl.results, r)
		pl.planned = pl.planned.Add(moved)
		left = left.Add(others)
		limit -= r.Selected
		unready += h.Unready
		s.AddOverflows(overflows, h, moved, r.Selected, destination)
	}

	if destination == nil {
		pl.unknown = left.Total()
	} else {
		pl.noteOtherSources(s.view, left)
	}

	if unready > 0 {
		pl.notef("note: The source also has %s in flight or deferred. Only ready messages are moved.", format.Count(unready, "message"))
	}
	for _, warning := range overflows.Warnings() {
		pl.notef("warning: %s Use --limit to move fewer.", warning)
		pl.risky = true
	}
	if total, _ := pl.totals(); s.ConsumerWarning != "" && total > 0 {
		pl.notef("warning: %s", s.ConsumerWarning)
		pl.risky = true
	}
	return pl
}

// skipFailed fails the results of the holders that have an error. holders must start with those of the plan.
func (pl *redrivePlan) skipFailed(holders []clusterinfo.DeadLetterHolder) {
	for i, h := range holders {
		if i == len(pl.results) {
			pl.results = append(pl.results, redriveResult{NSQD: h.Node.Address, Queued: h.Ready})
		}
		if h.Err != nil {
			pl.results[i].fail(h.Err)
		}
	}
}

// noteOtherSources reports the messages that do not come from the destination: those that stay, which
// are in left, and those that are moved.
func (pl *redrivePlan) noteOtherSources(v *clusterinfo.View, left clusterinfo.DeadLetterGroups) {
	if left != nil {
		pl.notef("note: The dead letters from %s stay in %s. To return them, run nsqctl redrive %s.",
			left.Sources(), pl.Topic, wire.NameArguments("", pl.Topic))
	}

	known, unknown := pl.planned.Split(clusterinfo.HasOrigin)
	if _, foreign := known.Split(pl.isDestination); foreign != nil {
		pl.notef("warning: The dead letters from %s are moved to %s instead of their source.", foreign.Sources(), pl.destination())
		// Another channel of the same topic has probably processed them already.
		pl.doubtful = true
		pl.risky = slices.ContainsFunc(foreign, func(g wire.DeadLetterGroup) bool { return g.Topic == pl.To })
	}

	if unknown.Total() == 0 {
		return
	}
	var others []string
	for _, t := range v.Topics {
		for _, q := range queuesOf(t) {
			if q.status == nil || q.status.Applied == nil || q.String() == pl.destination() {
				continue
			}
			p := q.status.Applied
			// A topic's own queue delivers nothing, so only expiry moves its messages.
			makesDeadLetters := q.Channel != "" || p.MaxAge > 0 || q.status.ExpiredMoved > 0
			if p.DeadLetterTopic == pl.Topic && makesDeadLetters {
				others = append(others, q.String())
			}
		}
	}

	if others != nil {
		pl.notef("warning: %s also receives the dead letters of %s. The redrive moves %s of unknown origin to %s.",
			pl.Topic, format.List(others), format.Count(unknown.Total(), "message"), pl.destination())
		pl.doubtful = true
	}
}
