package queue

import (
	"context"
	"maps"
	"slices"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/diskqueue"
)

// An idSet holds the IDs that a search has yet to find.
type idSet map[MessageID]bool

func newIDSet(ids []MessageID) idSet {
	set := make(idSet, len(ids))
	for _, id := range ids {
		set[id] = true
	}
	return set
}

func (s idSet) has(id MessageID) bool { return s[id] }

// findInMemory returns the wanted messages that are in memory, and removes their IDs from wanted.
func (br browser) findInMemory(wanted idSet) (found []WaitingMessage) {
	if len(wanted) == 0 {
		return nil
	}
	br.eachInMemory(func(m *WaitingMessage) {
		if wanted[m.ID] {
			delete(wanted, m.ID)
			found = append(found, *m)
		}
	})
	return found
}

// findOnDisk calls found with each wanted message that is only on disk, and removes its ID from
// wanted. The message is valid during the call. The search ends with the first error of found, or
// when ctx is done.
func (br browser) findOnDisk(ctx context.Context, wanted idSet, found func(diskqueue.Position, *WaitingMessage) error) error {
	err := br.findParked(wanted, found)
	if err == nil {
		err = br.findUnread(ctx, wanted, found)
	}
	if err == nil {
		err = br.findParked(wanted, found) // a consumer may have read some during the search
	}
	return err
}

// findUnread is findOnDisk for the unread records.
func (br browser) findUnread(ctx context.Context, wanted idSet, found func(diskqueue.Position, *WaitingMessage) error) error {
	if len(wanted) == 0 {
		return nil
	}

	var failed error
	visit := func(at diskqueue.Position, m *WaitingMessage) bool {
		failed = ctx.Err()
		if failed == nil && wanted[m.ID] {
			delete(wanted, m.ID)
			if !br.superseded(m.ID) {
				failed = found(at, m)
			}
		}
		return failed == nil && len(wanted) > 0
	}

	// IDs mostly ascend, so the earlier segments are read only if a message is still missing.
	start, err := br.likelyStart(slices.MinFunc(slices.Collect(maps.Keys(wanted)), compareIDs))
	if err == nil {
		_, err = br.eachOnDisk(start, visit)
	}
	if err == nil && failed == nil && len(wanted) > 0 {
		_, err = br.eachOnDisk(diskqueue.Position{}, func(at diskqueue.Position, m *WaitingMessage) bool {
			return at.Segment < start.Segment && visit(at, m)
		})
	}

	if err != nil {
		return err
	}
	return failed
}

// likelyStart returns the start of the file that has id if the records are in ID order. Most of
// them are, so a search of a long backlog usually reads a single file.
func (br browser) likelyStart(id MessageID) (start diskqueue.Position, err error) {
	for from, advanced := start, true; advanced && err == nil; from = (diskqueue.Position{Segment: start.Segment + 1}) {
		advanced = false
		_, err = br.eachOnDisk(from, func(at diskqueue.Position, first *WaitingMessage) bool {
			advanced = compareIDs(first.ID, id) <= 0
			if advanced {
				start = at
			}
			return false
		})
	}
	return start, err
}

// find returns the unfinished messages with the given IDs, with up to maxBody bytes of each body.
func (br browser) find(ctx context.Context, ids []MessageID, maxBody int) ([]wire.Message, error) {
	wanted := newIDSet(ids)
	found := []wire.Message{}
	inMemory := func() {
		for _, m := range br.findInMemory(wanted) {
			found = append(found, m.describe(maxBody))
		}
	}
	inMemory()
	err := br.findOnDisk(ctx, wanted, func(_ diskqueue.Position, m *WaitingMessage) error {
		found = append(found, m.describe(maxBody))
		return nil
	})
	inMemory() // a consumer may have read some from disk during the search
	return found, err
}
