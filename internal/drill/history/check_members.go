package history

import "time"

// removalDeadline is the time within which a member must learn that it was removed from the cluster.
// Only a stable leader can notify it.
const removalDeadline = 5 * time.Second

// checkMembers checks the guarantees that operators rely on when they replace a member, remove
// a member, or run a member on a small disk.
func checkMembers(e *evidence) []*finding {
	votes := newFinding("cluster/wait-means-all-vote", true,
		"When nsqctl cluster wait succeeds, every member is a voter, so the next member can be replaced.")
	knows := newFinding("cluster/removed-knows", true,
		"A removed member stops serving lookups and nsqds within 5 s of its removal, or of the last leader change in that time.")
	room := newFinding("cluster/unfinished-goes", true, "A snapshot that fails on a full disk releases the disk space that it used.")

	replaced, removed := 0, 0
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		switch {
		case f.Kind == "replace" && f.Voters > 0:
			votes.seen++
			replaced++
			if n := len(e.run.Header.Nodes); f.Voters < n {
				votes.violate("too early: after %s was replaced at %s, "+
					"nsqctl cluster wait succeeded while only %d of %d members were voters%s",
					f.Target, seconds(f.Begin), f.Voters, n, during(e.run, f.Begin, f.Begin))
			}
		case f.Kind == "cramped" && f.End > 0:
			room.seen++
			if f.Unfinished > 0 {
				room.violate("disk space not released: %s still had %d bytes of an incomplete snapshot at %s%s",
					f.Target, f.Unfinished, seconds(f.End), during(e.run, f.Begin, f.Begin))
			}
		case f.Kind == "remove" && f.Began > 0 && f.End > 0:
			removed++
			e.checkRemovedMember(f, knows)
		}
	}

	votes.setEvidence("%s replaced", numbered(replaced, "member"))
	knows.setEvidence("%s removed, %d client calls to removed members after the 5 s limit", numbered(removed, "member"), knows.seen)
	room.setEvidence("%s without enough disk space", numbered(room.seen, "snapshot"))
	if room.seen == 0 {
		room.untested = "no disk was too small for a snapshot"
	}
	if replaced == 0 {
		votes.untested = "no member was replaced"
	}
	if removed == 0 {
		knows.untested = "no member was removed"
	}
	return []*finding{votes, knows, room}
}

// checkRemovedMember checks that the member removed by f accepts no calls once it has had time to learn of
// its removal. A leader change restarts that time. A member that stops serving late misses a bound.
func (e *evidence) checkRemovedMember(f *Fault, knows *finding) {
	by := e.afterStalls(f.Began, removalDeadline)
	for _, c := range e.leaders {
		if c.at > f.Began && c.at < by {
			by = e.afterStalls(c.at, removalDeadline)
		}
	}

	var accepted []*Op
	serving := false // the latest call was accepted
	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		if op.Call < by || op.Return >= f.End || !f.hits(op.Node) {
			continue
		}
		switch op.Kind {
		case Lookup, Connect, Ping, Register:
			knows.seen++
			serving = op.accepted()
			if serving {
				accepted = append(accepted, op)
			}
		}
	}

	late := !serving || !e.overdue(by, accepted[len(accepted)-1].Call)
	for _, op := range accepted {
		knows.exceed(late, e.starvedChange(by, op.Call),
			"still serving: %s has been out of the cluster since %s, but accepted this call: %s%s",
			op.Node, seconds(f.Began), op, during(e.run, op.Call, op.Return))
	}
}
