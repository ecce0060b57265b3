package fsm

import (
	"fmt"
	"iter"

	"nsqraft/fsm/fsmpb"
)

// An nsqd may have another keep copies of its messages. Which, and whether that delivers them
// as the first is gone, has to be known for as long as either may come back.

// MaxCopy bounds the id and the addresses of a Copy, in bytes. Decode refuses longer ones.
const MaxCopy = 512

// A Copy says who has the messages of an nsqd.
type Copy struct {
	Index uint64 // of the entry of the log that said so
	*fsmpb.Copy
}

// setCopy answers ResultStale if something else was said since.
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

// Copy returns what was said last of an nsqd, by the id of its data path; one of index 0 if nothing was.
func (v *View) Copy(owner string) Copy {
	c, _ := v.copies.Get(owner)
	return c
}

// Copies returns all, sorted by owner.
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

func (b *restorer) addCopies(records []*fsmpb.SnapshotCopy) error {
	last := ""
	for _, rec := range records {
		c := Copy{rec.GetIndex(), rec.GetCopy()}
		if err := checkCopy(c.Copy); err != nil {
			return err
		}
		if c.Owner <= last || c.Index == 0 || c.Index > b.index {
			return fmt.Errorf("replica assignment of %q at index %d is out of order or has an invalid index", c.Owner, c.Index)
		}
		last = c.Owner
		b.copies.Load(last, c)
		b.facts += c.fact()
	}
	return nil
}
