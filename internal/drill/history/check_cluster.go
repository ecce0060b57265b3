package history

// checkCluster checks the members' status samples: leaders, terms, indexes and registry hashes.
func checkCluster(e *evidence) []*finding {
	one := newFinding("cluster/one-leader-a-term", true, "Each Raft term has at most one leader.")
	hash := newFinding("cluster/equal-hash", true, "Members that are ready and have applied the same index hold the same registry.")
	applied := newFinding("cluster/applied-is-committed", true, "No member applies an uncommitted log entry.")
	forward := newFinding("cluster/terms-go-on", true, "A member's Raft term never decreases, even across restarts.")
	all := []*finding{one, hash, applied, forward}
	if !e.ours {
		for _, f := range all {
			f.untested = "upstream nsqlookupds do not form a cluster"
		}
		return all
	}

	committed := uint64(0) // the highest commit index that any member reported
	for _, s := range e.run.Samples {
		committed = max(committed, s.Committed)
	}

	leader := make(map[epochNumber]Sample)
	at := make(map[epochNumber]Sample)
	term := make(map[string]Sample)
	pairs := 0
	for _, s := range e.run.Samples {
		if _, settled := rollbackCount(e.rollbacks, s.At); !s.Answered || !settled {
			continue
		}
		inTerm, atIndex := asOf(e.rollbacks, s.At, s.Term), asOf(e.rollbacks, s.At, s.Applied)

		if s.Role == "leader" {
			one.seen++
			if other, ok := leader[inTerm]; ok && other.Node != s.Node {
				one.violate("two leaders: %s at %s and %s at %s, both in term %d",
					other.Node, seconds(other.At), s.Node, seconds(s.At), s.Term)
			}
			leader[inTerm] = s
		}

		if s.Hash != "" && s.Ready { // a member that detects its own divergence exits before it is ready
			if other, ok := at[atIndex]; ok && other.Node != s.Node {
				pairs++
				if other.Hash != s.Hash {
					hash.violate("diverged: %s and %s have different registry hashes at index %d: %s and %s",
						other.Node, s.Node, s.Applied, other.Hash, s.Hash)
				}
			} else if ok && other.Hash != s.Hash {
				hash.violate("diverged: %s reported two registry hashes for index %d: %s at %s and %s at %s",
					s.Node, s.Applied, other.Hash, seconds(other.At), s.Hash, seconds(s.At))
			}
			at[atIndex] = s
		}

		// After a restart, a member replays entries that it knew to be committed before Raft
		// confirms them. So only a ready member is compared with its own commit index.
		switch {
		case s.Applied > committed:
			applied.violate("uncommitted entry applied: %s had applied index %d at %s, but the highest commit index in the run is %d",
				s.Node, s.Applied, seconds(s.At), committed)
		case s.Ready && s.Leader != "" && s.Applied > s.Committed:
			applied.violate("uncommitted entry applied: %s had applied index %d at %s, but its commit index was %d",
				s.Node, s.Applied, seconds(s.At), s.Committed)
		}
		applied.seen++

		if before, ok := term[s.Node]; ok {
			forward.seen++
			if s.Term < before.Term && !e.wiped(s.Node, before, s) {
				forward.violate("term decreased: %s at %s reported term %d, after term %d at %s",
					s.Node, seconds(s.At), s.Term, before.Term, seconds(before.At))
			}
		}
		term[s.Node] = s
	}

	hash.seen = pairs
	one.setEvidence("%d samples of leaders in %s", one.seen, numbered(len(leader), "term"))
	hash.setEvidence("%d pairs of samples at the same index", pairs)
	applied.setEvidence("%d samples", applied.seen)
	forward.setEvidence("%d pairs of samples", forward.seen)
	return all
}

// losesState contains the fault kinds after which a member may have lost all its state.
var losesState = map[string]bool{
	"wipe": true, "torn_log": true, "flip_bit": true,
	"replace": true, "remove": true, "restore": true, "recover": true, "rebuild": true, custom: true,
}

// wiped reports whether node may have lost its state between samples a and b.
func (e *evidence) wiped(node string, a, b Sample) bool {
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		if losesState[f.Kind] && f.Begin <= b.At && f.lasted().to >= a.At && f.hits(node) {
			return true
		}
	}
	return false
}
