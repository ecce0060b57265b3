package replication

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"math/bits"
	"path"
	"slices"

	"nsqraft/nsqd/internal/idset"
)

// A read returns about readLimit bytes of messages, or readPerQueue for each of their queues if that is
// more, because an import syncs each queue of a batch. An import reads at most maxReadLimit.
const (
	readLimit    = 4 << 20
	readPerQueue = 64 << 10
	maxReadLimit = 32 << 20
)

// A reading collects the result of store.read.
type reading struct {
	most       int64
	mostLoaded int64 // unless there are many queues
	batches    []Batch
	queues     map[string]bool
	bytes      int64 // of the messages
	loaded     int64 // bytes of the blocks, which the batches retain
}

func (r *reading) full() bool {
	return r.bytes > 0 && r.bytes >= min(r.most, max(readLimit, int64(len(r.queues))*readPerQueue))
}

// over reports whether the reading may load no further block.
func (r *reading) over() bool {
	limit := r.mostLoaded
	if share := int64(len(r.queues)) * readPerQueue; share > readLimit {
		limit = max(limit, min(r.most, share))
	}
	return r.full() || (r.bytes > 0 && r.loaded >= limit)
}

// read returns the first of the unfinished messages that wanted lists as unfinished, or none if the
// store has none of them. Each batch names one queue. Only the last record can exceed most bytes.
func (s *store) read(wanted ledger, most int64) ([]Batch, error) {
	result := &reading{most: most, mostLoaded: 2 * s.segmentSize, queues: make(map[string]bool)}
	rest := s.available(wanted)
	for _, seg := range s.segments {
		if len(rest) == 0 || result.over() {
			break
		}

		here := make(map[string]*idset.Set)
		for queue, e := range seg.queues {
			if rest[queue] == nil {
				continue
			}
			if keys := e.keys.Intersect(&rest[queue].unfinished); !keys.Empty() {
				here[queue] = keys
				rest[queue].unfinished.RemoveAll(keys) // a compaction may have copied them to a later segment
			}
			if rest[queue].unfinished.Empty() {
				delete(rest, queue)
			}
		}
		if err := s.readSegment(seg, here, result); err != nil {
			return nil, err
		}
	}
	return result.batches, nil
}

// available returns the messages that are unfinished both in wanted and in the store. It omits empty queues.
func (s *store) available(wanted ledger) ledger {
	both := make(ledger)
	for queue, w := range wanted {
		var keys *idset.Set
		switch a := s.ledger[queue]; a {
		case nil:
			continue
		case w: // an import, whose cost per batch must not grow with the number of ranges
			keys = a.unfinished.Clone()
		default:
			keys = a.unfinished.Intersect(&w.unfinished)
		}
		if !keys.Empty() {
			both[queue] = &account{unfinished: *keys}
		}
	}
	return both
}

// readSegment adds messages of seg with their current delivery state to result until it is over, and
// removes them from wanted. wanted must be a part of the result of live.
func (s *store) readSegment(seg *segment, wanted map[string]*idset.Set, result *reading) error {
	var blocks uint64
	for queue, keys := range wanted {
		blocks |= seg.queues[queue].seek(keys)
	}

	for len(wanted) > 0 && !result.over() {
		if blocks == 0 {
			return seg.lacks(wanted)
		}
		block := bits.TrailingZeros64(blocks)
		blocks &^= 1 << block
		if err := s.readBlock(seg, block, wanted, result); err != nil {
			return err
		}
	}
	return nil
}

// readBlock adds the wanted messages in one block of seg to result, until result is full, and removes them from
// wanted. A block is a run of entries in the segment's file.
//
// If readBlock reaches the end of the block, it marks the block as passed for each queue that still wants messages,
// with that queue's highest key in the block. A later read that wants only higher keys can then skip the block.
func (s *store) readBlock(seg *segment, block int, wanted map[string]*idset.Set, result *reading) error {
	start, end := seg.bounds(block)
	content, err := s.content(seg, start, end)
	if err != nil {
		return err
	}
	result.loaded += int64(len(content))

	highest := make(map[string]uint64) // the highest key in the block, by wanted queue
	for records, err := range entries(content) {
		if err != nil { // the file was damaged after it was indexed
			return seg.lacks(wanted)
		}
		for _, r := range records {
			for _, queue := range r.queues {
				keys := wanted[queue]
				if r.kind != recordPut || keys == nil { // the record has no messages, or none of a wanted queue
					continue
				}
				for _, k := range r.keys {
					highest[queue] = max(highest[queue], k.Last)
				}

				s.take(r, queue, keys, result)
				if keys.Empty() {
					delete(wanted, queue)
					delete(highest, queue) // the queue's later records are skipped, so its highest key stays unknown
				}
				if result.full() || len(wanted) == 0 {
					return nil // the rest of the block is unread, so it must not count as passed
				}
			}
		}
	}

	for queue, key := range highest {
		seg.queues[queue].pass(block, key)
	}
	return nil
}

// take adds the messages of a recordPut that have these keys to result, and removes them from keys.
func (s *store) take(r record, queue string, keys *idset.Set, result *reading) {
	if !slices.ContainsFunc(r.keys, keys.Overlaps) {
		return
	}
	all := idset.Of(r.keys...)
	frames := selectFrames(r.frames, all, keys)
	keys.RemoveAll(all)

	result.batches = s.ledger[queue].appendBatches(result.batches, r.batch([]string{queue}, frames))
	result.queues[queue] = true
	result.bytes += int64(len(frames))
}

// content returns the bytes of seg between two offsets, or fewer if its file was truncated.
func (s *store) content(seg *segment, start, end int64) ([]byte, error) {
	content, err := s.disk.ReadRange(path.Join(s.dir, seg.name), start, end)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errDamaged
	}
	return content, err
}

// appendBatches appends the messages of plain, with the delivery states that a records.
func (a *account) appendBatches(batches []Batch, plain Batch) []Batch {
	if frames := plain.Frames; len(a.deliveries) > 0 {
		plain.Frames = nil
		for key, frame := range eachFrame(frames) {
			d, requeued := a.deliveries[key]
			if !requeued {
				plain.Frames = append(plain.Frames, frame...)
				continue
			}
			frame = slices.Clone(frame)
			binary.BigEndian.PutUint16(frame[attemptsOffset:], max(d.attempts, binary.BigEndian.Uint16(frame[attemptsOffset:])))
			batches = append(batches, Batch{Queues: plain.Queues, Frames: frame, Until: d.until, Origins: plain.Origins})
		}
	}
	if len(plain.Frames) > 0 {
		batches = append(batches, plain)
	}
	return batches
}
