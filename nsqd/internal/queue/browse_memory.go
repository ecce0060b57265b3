package queue

import (
	"slices"
	"time"
)

// memoryBatch is the number of messages that a listing reads each time it holds the mutex. It exceeds
// maxListed, so that one selection fills a page.
const memoryBatch = 1024

// eachInMemory calls visit, without the mutex, with the messages that were in memory at the start. It may
// omit messages that are finished meanwhile, and leaves unloaded ones to eachParked. The view is valid during the call.
func (br browser) eachInMemory(visit func(*WaitingMessage)) {
	b := br.backlog
	b.mu.Lock()
	defer b.mu.Unlock()

	// The mutex is released between batches, and a finished message must not be reused meanwhile.
	b.browsers++
	defer func() { b.browsers-- }()
	places := Ref(br).places()
	emptied := b.emptied
	loaded := make([][]chunk, len(places))
	for i, p := range places {
		loaded[i] = p.loadedLocked(Ref(br))
	}

	var views []WaitingMessage
	var view WaitingMessage
	var packed Message
	// flush visits the views, and then the frames, which are immutable.
	flush := func(frames []byte) {
		b.mu.Unlock()
		defer b.mu.Lock()
		for i := range views {
			visit(&views[i])
		}
		for views = views[:0]; len(frames) > 0; {
			frames = packed.unpack(frames)
			view = viewOf(&packed, stateWaiting)
			visit(&view)
		}
	}

	var now int64
	var wall time.Time
	add := func(m *Message, state string) {
		if len(views) == 0 && br.channel != nil {
			now, wall = br.channel.env.clock(), time.Now()
		}
		if m.finished || m.unloaded() || b.emptied != emptied {
			return
		}

		// The message may have changed its place since the lists were made.
		switch {
		case m.consumer != nil:
			state = stateInFlight
		case m.due == 0:
			state = stateWaiting
		case state == stateInFlight:
			state = stateDeferred
		}
		views = append(views, viewOf(m, state))
		if state != stateWaiting {
			views[len(views)-1].Due = wall.Add(time.Duration(m.due - now))
		}
		if len(views) == memoryBatch {
			flush(nil)
		}
	}

	for i, batch := range loaded {
		for _, p := range batch {
			if p.single != nil {
				add(p.single, places[i].state())
			} else {
				flush(p.frames)
			}
		}
	}
	flush(nil)
}

// fillFromMemory offers the page the messages in memory that it wants, in the order of their IDs.
func (br browser) fillFromMemory(p *page) {
	lowest := br.lowestInMemory(p.From.id, p.matches)
	for i := range lowest {
		if m := &lowest[i]; !p.offer(Cursor{id: m.ID}, m, true) {
			return
		}
	}
}

// lowestInMemory returns, in order, the memoryBatch wanted messages with the lowest IDs from from on. It
// reads the memory once.
func (br browser) lowestInMemory(from MessageID, wanted func(*WaitingMessage) bool) []WaitingMessage {
	var lowest []WaitingMessage
	full := false
	trim := func() {
		slices.SortFunc(lowest, func(a, b WaitingMessage) int { return compareIDs(a.ID, b.ID) })
		full = len(lowest) >= memoryBatch
		if full {
			lowest = lowest[:memoryBatch]
		}
	}
	br.eachInMemory(func(m *WaitingMessage) {
		if compareIDs(m.ID, from) < 0 || (full && compareIDs(m.ID, lowest[memoryBatch-1].ID) > 0) || !wanted(m) {
			return
		}
		lowest = append(lowest, *m)
		if len(lowest) == 2*memoryBatch {
			trim()
		}
	})
	trim()
	return lowest
}
