package replication

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"nsqraft/nsqd/internal/idset"
)

// A ledger identifies a message by its ID alone. Two processes can give different messages the same ID, if one
// runs on a copy of the other's data directory, or on a restored backup with a clock that was set back. A merge
// would then apply the finish of one message to the other.
//
// Each side therefore records which process has assigned which IDs. A holder refuses a primary that attributes an
// ID in the copy to another process, and delivers that copy itself, under new IDs. That can repeat the messages
// that both have, but loses none. Neither the registry nor a timeout takes part in this decision.

const (
	// maxLineage is the number of processes that a lineage remembers. It keeps a greeting below MaxHello.
	maxLineage = 24

	// secondOfIDs is the approximate distance between the numbers of IDs that were assigned a second apart.
	secondOfIDs = 1 << 22
	// idHeadroom is how many IDs a process can assign after a save of its ledger, before it leaves the saved range.
	idHeadroom = secondOfIDs
	// clockSlack is how far IDs can run ahead of a correct clock: a start after a crash skips the saved headroom.
	clockSlack = 8 * idHeadroom
	// idLeap is the least distance that IDs skip after the clock was set back, about an hour.
	idLeap = 1 << 34
)

// An idRange has the numbers (idset.Number) from First to Last, from which one process takes its message IDs.
type idRange struct {
	Instance string `json:"instance"`
	First    uint64 `json:"first,string"`
	Last     uint64 `json:"last,string"`
}

// A lineage lists the processes that have used a data directory, the oldest first. Their ranges are disjoint, and
// that of a running process has no end. Stored files may have no lineage.
type lineage []idRange

// beginIDs moves the message IDs past those of the earlier processes, and adds this process to the lineage. The
// Primary is not in use yet.
func (p *Primary) beginIDs() {
	ids := p.o.Queues.IDs()
	now := p.o.Now()
	used := p.ledger.highestNumber()

	// After the clock was set back, a holder may know IDs that a restored ledger lacks. A random leap avoids them,
	// also after a repeated restore. It spares the duplicates of a conflict.
	if used >= ids.Peek(now)+clockSlack {
		used += idLeap + p.o.Random()%idLeap
	}
	if n := len(p.lineage); n > 0 {
		used = max(used, p.lineage[n-1].Last)
	}
	ids.SkipTo(max(used, ids.Peek(now)))
	ids.FollowClockUntil(now)

	earlier := p.lineage[max(0, len(p.lineage)-maxLineage+1):]
	p.lineage = append(earlier, idRange{Instance: p.o.Instance, First: ids.Peek(now) + 1, Last: math.MaxUint64})
}

// until returns a copy of the lineage, in which the range of the running process ends at last.
func (l lineage) until(last uint64) lineage {
	l = slices.Clone(l)
	l[len(l)-1].Last = last
	return l
}

// disputed returns the numbers that the primary attributes to a process, and l does not attribute to the same one.
// Numbers before the start of l are undisputed, because l has no record of them.
func (l lineage) disputed(primary lineage) *idset.Set {
	disputed := new(idset.Set)
	if len(l) == 0 {
		return disputed
	}
	for _, claimed := range primary {
		if first := max(claimed.First, l[0].First); first <= claimed.Last {
			disputed.Add(idset.Range{First: first, Last: claimed.Last})
		}
		for _, known := range l {
			agreed := idset.Range{First: max(known.First, claimed.First), Last: min(known.Last, claimed.Last)}
			if known.Instance == claimed.Instance && agreed.First <= agreed.Last {
				disputed.Remove(agreed)
			}
		}
	}
	return disputed
}

// extend returns the lineage of a copy that an admitted primary begins to write. highest is the highest number in
// the copy. A restored primary does not list the processes that ran after its backup. The copy keeps their ranges,
// so that the operator can undo the restore without a conflict.
func (l lineage) extend(primary lineage, highest uint64) lineage {
	claimed := new(idset.Set)
	for _, r := range primary {
		claimed.Add(idset.Range{First: r.First, Last: r.Last})
	}

	all := slices.Clone(primary)
	for _, r := range l {
		if r.First > highest { // the copy has no message of that process
			continue
		}
		for rest := range idset.Of(idset.Range{First: r.First, Last: min(r.Last, highest)}).Without(claimed).All() {
			all = append(all, idRange{Instance: r.Instance, First: rest.First, Last: rest.Last})
		}
	}
	slices.SortFunc(all, func(a, b idRange) int { return cmp.Compare(a.First, b.First) })
	return all[max(0, len(all)-2*maxLineage):]
}

// highestNumber returns the highest number of any unfinished or finished message, or 0.
func (l ledger) highestNumber() (highest uint64) {
	for _, a := range l {
		for _, keys := range []*idset.Set{&a.unfinished, &a.finished} {
			for r := range keys.All() {
				highest = max(highest, idset.Number(r.Last))
			}
		}
	}
	return highest
}

// hasNumberIn reports whether the number of any unfinished or finished message is in numbers. It ignores the node
// IDs, so that it also detects a copied data directory whose process has another --node-id. That process assigns
// other IDs, but its deletion of a queue would remove the original's messages too.
func (l ledger) hasNumberIn(numbers *idset.Set) bool {
	if numbers.Empty() {
		return false
	}
	for _, a := range l {
		for _, keys := range []*idset.Set{&a.unfinished, &a.finished} {
			for r := range keys.All() {
				if numbers.Overlaps(idset.Range{First: idset.Number(r.First), Last: idset.Number(r.Last)}) {
					return true
				}
			}
		}
	}
	return false
}

var errDiverged = errors.New("the copy has messages of another process with the same ID (copies.id), " +
	"which this nsqd will deliver; was a data path copied?")

// checkLineage returns errDiverged if the primary must not merge the copy, because they may have different messages
// under one ID. It deletes such a copy once that has no unfinished message. c.mu is held, and the store is loaded.
func (s *Session) checkLineage(c *heldCopy) error {
	if !c.store.ledger.hasNumberIn(c.facts.Lineage.disputed(s.hello.Lineage)) {
		return nil
	}
	if c.store.ledger.count() > 0 {
		c.supervision.stranger = s.hello.Instance // see decide
		return errDiverged
	}
	// Only finishes are left. Forgetting them can cause duplicates, but no loss.
	c.endSession(false)
	return c.delete("deleting the finished copy of another process with the same ID (copies.id)")
}
