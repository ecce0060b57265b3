package fsm

import (
	"fmt"
	"iter"

	"nsqraft/fsm/fsmpb"
)

// Stored logs and snapshots contain the replica assignments of primary nsqds (owners) of version 0.4.0 and
// earlier. An assignment has only the replica (keeper), and whether that has taken over delivery. No program creates
// assignments, and they stay in the state until they expire. replicasets.go has the current records.

// MaxCopy is the maximum length in bytes of the ID and the addresses in a Copy. Decode rejects
// longer values.
const MaxCopy = 512

// A Copy records which nsqd is the replica of a primary's messages.
type Copy struct {
	Index uint64 // index of the log entry that wrote this record
	*fsmpb.Copy
}

// setCopy replaces the primary's record as a compare-and-swap. It returns ResultStale if the
// index of the current record differs from m.After.
func (r *Registry) setCopy(m *fsmpb.SetCopy) Result {
	owner := m.GetCopy().GetOwner()
	last, known := r.copies.Get(owner)
	if last.Index != m.GetAfter() {
		return ResultStale
	}
	if known {
		r.facts -= last.fact()
	}
	c := Copy{r.index, m.GetCopy()}
	r.copies.Set(owner, c)
	r.facts += c.fact()
	return ResultOK
}

// removeCopy returns ResultStale unless the primary's record was written at index m.After.
func (r *Registry) removeCopy(m *fsmpb.RemoveCopy) Result {
	last, known := r.copies.Get(m.GetOwner())
	if !known || last.Index != m.GetAfter() {
		return ResultStale
	}
	r.facts -= last.fact()
	r.copies.Delete(last.Owner)
	return ResultOK
}

// Copy returns the record of the primary whose data directory has the ID owner. Its Index is 0
// if there is no record.
func (v *View) Copy(owner string) Copy {
	c, _ := v.copies.Get(owner)
	return c
}

// Copies yields all records, sorted by owner.
func (v *View) Copies() iter.Seq[Copy] {
	return func(yield func(Copy) bool) {
		v.copies.Scan(func(_ string, c Copy) bool { return yield(c) })
	}
}

func checkCopy(c *fsmpb.Copy) error {
	for _, s := range []string{c.GetOwner(), c.GetNsqd(), c.GetKeeper()} {
		if s == "" || len(s) > MaxCopy {
			return fmt.Errorf("replica assignment has an ID or address of invalid length (%d bytes)", len(s))
		}
	}
	return nil
}

func copyRecords(v *View) (records []*fsmpb.SnapshotCopy) {
	for c := range v.Copies() {
		records = append(records, &fsmpb.SnapshotCopy{Index: c.Index, Copy: c.Copy})
	}
	return records
}

func (r *restorer) addCopies(records []*fsmpb.SnapshotCopy) error {
	last := ""
	for _, rec := range records {
		c := Copy{rec.GetIndex(), rec.GetCopy()}
		if err := checkCopy(c.Copy); err != nil {
			return err
		}
		if c.Owner <= last || c.Index == 0 || c.Index > r.index {
			return fmt.Errorf("replica assignment of %q at index %d is out of order or has an invalid index", c.Owner, c.Index)
		}
		last = c.Owner
		r.copies.Load(last, c)
		r.facts += c.fact()
	}
	return nil
}
