package history

import "time"

// A Probe is a measurement that a drill makes during a fault: how long a client waited for
// one result. Probes mean the same for nsqraft and upstream NSQ, so they can be compared.
type Probe struct {
	Name     string        `json:"name"`               // such as "new topic listed"
	Delivery bool          `json:"delivery,omitempty"` // it measures message delivery instead of discovery
	Order    bool          `json:"order,omitempty"`    // it measures the order of the listed nsqds instead of discovery
	CatchUp  bool          `json:"catch_up,omitempty"` // it measures the promotion of a slow member instead of discovery
	Bound    time.Duration `json:"bound"`              // the longest acceptable wait
	Begin    time.Duration `json:"t0"`
	End      time.Duration `json:"t1"`
	Error    string        `json:"e,omitempty"` // the remaining error when the client gave up; "": success
}

// checkProbes checks each probe against its bound.
func checkProbes(e *evidence) []*finding {
	discovery := newFinding("available/discovery", false,
		"A surviving member's lookups reflect a new topic and a new, moved or killed nsqd within 2 s, with or without a quorum.")
	delivery := newFinding("messages/fair-delivery", false,
		"A message that is always requeued never stops the channel's other messages for more than 2 s.")
	order := newFinding("available/silent-last", false, "Every member lists a frozen nsqd after the other nsqds within 10 s.")
	catchUp := newFinding("cluster/slow-member-catches-up", false,
		"A member with an empty disk becomes a voter while its link or disk is slow.")

	waits := map[*finding]*spread{discovery: {}, delivery: {}, order: {}, catchUp: {}}
	for i := range e.run.Faults {
		fault := &e.run.Faults[i]
		for _, p := range fault.Probes {
			f := discovery
			switch {
			case p.Delivery:
				f = delivery
			case p.Order:
				f = order
			case p.CatchUp:
				f = catchUp
			}

			f.seen++
			span := interval{p.Begin, p.End}
			took := e.elapsedWithoutPauses(p.Begin, p.End)
			waits[f].add(took)
			switch {
			case p.Error != "":
				f.miss(e.starvedPast(span, min(p.Bound, took/2)), "failed: %s, fault %d: %s: gave up at %s after %s: %s",
					fault.Drill, fault.ID, p.Name, seconds(p.End), seconds(took), p.Error)
			case took > p.Bound:
				f.miss(e.starvedPast(span, p.Bound), "slow: %s, fault %d: %s at %s after %s; the bound is %s",
					fault.Drill, fault.ID, p.Name, seconds(p.End), seconds(took), seconds(p.Bound))
			}
		}
	}

	for f, took := range waits {
		if f.seen == 0 {
			f.untested = "no drill of this run measures it"
			continue
		}
		f.setEvidence("%s%s", numbered(f.seen, "probe"), e.pauseNote())
		f.Observed = took.String()
		e.setBound(f, true, "")
	}
	return []*finding{discovery, delivery, order, catchUp}
}
