package fsm

import (
	"slices"
	"time"

	"nsqraft/fsm/fsmpb"
)

// maxStrays is the maximum number of strays that are kept. The oldest are evicted first.
const maxStrays = 100

// A Stray is an nsqd that the registry has removed but that may still be running: every member
// it was connected to failed, and it did not reconnect within the grace period. It remains a
// stray until it reconnects.
//
// Strays exist only to be reported to operators. They are excluded from the hash, because
// snapshots from older versions do not contain them.
type Stray struct {
	Producer *fsmpb.Producer
	Since    time.Time // when the leader removed it, by the leader's clock
}

// Strays returns the strays, oldest first.
func (v *View) Strays() []Stray { return v.strays }

// recordStray records the producer of the ended session s as a stray, if it has no other session and
// has not sent BYE.
func (r *Registry) recordStray(s *session, now int64) {
	if _, known := r.producers.Get(s.producer); known || r.exited(s.info.GetInstance()) {
		return
	}
	r.strays = append(r.strays, Stray{s.info, time.Unix(0, now)}) // safe: published Views have a shorter slice
	if len(r.strays) > maxStrays {
		r.strays = r.strays[1:]
	}
}

// removeStray removes the nsqd p from the strays. It compares the IDs of the data directories if
// both are known, and otherwise the ProducerIDs.
func (r *Registry) removeStray(p *fsmpb.Producer) {
	is := func(s Stray) bool {
		if s.Producer.GetDataId() != "" && p.GetDataId() != "" {
			return s.Producer.DataId == p.DataId
		}
		return ProducerID(s.Producer) == ProducerID(p)
	}
	if slices.ContainsFunc(r.strays, is) {
		r.strays = slices.DeleteFunc(slices.Clone(r.strays), is)
	}
}

func strayRecords(strays []Stray) []*fsmpb.SnapshotStray {
	var records []*fsmpb.SnapshotStray
	for _, s := range strays {
		records = append(records, &fsmpb.SnapshotStray{Producer: s.Producer, Time: s.Since.UnixNano()})
	}
	return records
}

func straysOf(records []*fsmpb.SnapshotStray) []Stray {
	var strays []Stray
	for _, rec := range records {
		strays = append(strays, Stray{rec.GetProducer(), time.Unix(0, rec.GetTime())})
	}
	return strays
}
