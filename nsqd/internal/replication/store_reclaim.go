package replication

import (
	"maps"
	"path"
	"slices"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
)

// A store frees disk space in three steps: prepareReclaim appends the records that are still needed
// from some segments, the caller syncs the store, and drop removes those segments.
//
// A dropped segment also takes its finishes, requeues and queue changes with it. A checkpoint therefore appends
// that part of the ledger again. Waste is the space of finished messages in segments that also have unfinished ones.
// A compaction frees it by appending the unfinished messages of such a segment again.

// prepareReclaim returns the segments that can be dropped after the next sync: those without unfinished messages. If
// the waste clearly exceeds a tolerance, it also compacts the segment with the most waste, and returns that segment too.
//
// The tolerance is normally the space of the unfinished messages. The parameter tight means that the copy is short of
// space, and reduces the tolerance to an eighth. Segments are normally returned only if they free more space than the
// checkpoint needs. The parameter all lifts that condition.
//
// Without an error, every unfinished message is also in a segment that is not returned (invariant 2).
func (s *store) prepareReclaim(all, tight bool) ([]*segment, error) {
	if !s.finishes && !all { // nothing has changed that could make space reclaimable
		return nil, nil
	}
	s.finishes = false
	if all { // only sealed segments are reclaimed, so the open segment is sealed first
		s.seal()
	}

	u := s.measure()
	tolerated := u.live
	if tight {
		tolerated /= 8
	}
	// A reclaim must free clearly more than it writes, hence the factors of 2. It always writes a checkpoint, and
	// a compaction also writes up to one segment.
	s.compacting = u.wasted > tolerated+2*max(s.segmentSize, s.checkpointSize)
	worthDropping := len(u.dead) > 0 && (all || u.freed >= 2*s.checkpointSize)
	if !s.compacting && !worthDropping {
		return nil, nil
	}

	dead := u.dead
	var err error
	if s.compacting { // there is waste, so u.emptiest is not nil
		s.finishes = true // there may be more to do
		if err = s.rewrite(u.emptiest); err == nil {
			dead = append(dead, u.emptiest)
		}
	}
	if err == nil {
		err = s.checkpoint(dead)
	}
	// On a full disk, the segments are dropped even without a checkpoint. The loss of their finishes can cause
	// duplicates, but it frees the disk. A segment whose rewrite has failed is not in dead.
	if datadir.IsFull(err) {
		err = nil
	}
	return dead, err
}

// A usage describes the space of a store's sealed segments, in bytes.
type usage struct {
	dead  []*segment // those without unfinished messages
	freed int64      // their size

	// Of the other segments.
	live, wasted int64    // the estimated shares of the unfinished and of the finished messages
	emptiest     *segment // the one with the most waste; nil if none has any
}

// measure returns the usage from the index, without reading a file.
func (s *store) measure() (u usage) {
	var mostWasted int64
	for i, seg := range s.segments {
		if open := s.file != nil && i == len(s.segments)-1; open {
			break
		}
		unfinished := s.live(seg)
		if len(unfinished) == 0 {
			u.dead = append(u.dead, seg)
			u.freed += seg.size
			continue
		}

		// The index counts a shared body for each queue, so only the ratio of its sizes applies to the file.
		var bytes int64
		for queue, keys := range unfinished {
			bytes += seg.queues[queue].bytesOf(keys)
		}
		waste := seg.size - int64(float64(seg.size)*float64(bytes)/float64(seg.bytes))
		u.live += seg.size - waste
		u.wasted += waste
		if waste > mostWasted {
			u.emptiest, mostWasted = seg, waste
		}
	}
	return u
}

// reclaimable reports whether prepareReclaim may find a segment to drop.
func (s *store) reclaimable() bool { return s.finishes && len(s.segments) > 1 }

// size returns the bytes of all segments.
func (s *store) size() (bytes int64) {
	for _, seg := range s.segments {
		bytes += seg.size
	}
	if s.file != nil {
		bytes += s.file.length - s.file.end
	}
	return bytes
}

// rewrite appends the unfinished messages of seg again, so that seg can be dropped. It skips the messages that a
// later segment already has, for example from an earlier rewrite that ran out of space. It does not append the
// messages' attempts and deadlines from later requeues, so the caller must write a checkpoint.
func (s *store) rewrite(seg *segment) error {
	wanted := s.live(seg)
	for _, later := range s.segments[slices.Index(s.segments, seg)+1:] {
		for queue, e := range later.queues {
			if wanted[queue] != nil {
				wanted[queue].RemoveAll(&e.keys)
			}
		}
	}
	// missing reports whether any message is still wanted.
	missing := func() bool {
		maps.DeleteFunc(wanted, func(_ string, keys *idset.Set) bool { return keys.Empty() })
		return len(wanted) > 0
	}
	if !missing() {
		return nil
	}

	// extract removes each message that it finds from wanted. Any that remain are unreadable, which is an error.
	content, err := s.content(seg, 0, seg.size)
	if err != nil {
		return err
	}
	var kept []record
	for records := range entries(content) { // a damaged entry ends the loop, and is reported below
		for _, r := range records {
			if r.kind == recordPut {
				kept = append(kept, extract(r, wanted)...)
			}
		}
	}
	if missing() {
		return seg.lacks(wanted)
	}

	// Each write makes one entry. It gets about requestSize bytes, like the entries that store the stream.
	first, size := 0, 0
	for i, r := range kept {
		size += len(r.frames)
		if size >= requestSize || i == len(kept)-1 {
			if err := s.write(kept[first : i+1]...); err != nil {
				return err
			}
			first, size = i+1, 0
		}
	}
	return nil
}

// extract returns the wanted messages of a recordPut, and removes them from wanted. The queues still share
// each body, so that a compaction does not enlarge the copy.
func extract(r record, wanted map[string]*idset.Set) (records []record) {
	type group struct {
		keys   *idset.Set
		queues []string // that want exactly these keys
	}

	all := idset.Of(r.keys...)
	groups := []group{{keys: all}}
	for _, queue := range r.queues {
		keys := wanted[queue]
		if keys == nil {
			continue
		}
		for i, g := range groups { // does not visit the appended groups
			common := g.keys.Intersect(keys)
			if common.Empty() {
				continue
			}
			if rest := g.keys.Without(common); !rest.Empty() {
				groups = append(groups, group{rest, slices.Clone(g.queues)})
			}
			groups[i] = group{common, append(g.queues, queue)}
		}
		keys.RemoveAll(all)
	}

	for _, g := range groups {
		if len(g.queues) > 0 {
			records = append(records, putRecord(r.batch(g.queues, selectFrames(r.frames, all, g.keys))))
		}
	}
	return records
}

// checkpoint appends the ledger, so that the records in the dead segments are no longer needed.
func (s *store) checkpoint(dead []*segment) error {
	for _, seg := range s.segments {
		if slices.Contains(dead, seg) {
			continue
		}
		for queue, e := range seg.queues { // ledger.forget may have dropped these finishes
			a := s.ledger.account(queue)
			a.finished.AddAll(e.keys.Without(&a.unfinished))
		}
	}
	encoded := s.withoutPassed().appendTo(nil, recordQueue, recordFinish, recordRequeue)
	s.checkpointSize = int64(len(encoded))
	return s.appendEntry(encoded, nil)
}

// drop removes the segments that prepareReclaim returned. Their bytes count as dropped until the caller
// has synced the directory.
func (s *store) drop(dead []*segment) error {
	for _, seg := range dead {
		if err := s.disk.Remove(path.Join(s.dir, seg.name)); err != nil {
			return err
		}
		s.segments = slices.DeleteFunc(s.segments, func(other *segment) bool { return other == seg })
		s.dropped += seg.size
	}
	return nil
}
