package queue

import (
	"time"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/parkindex"
)

// A parkedView is a parked message and the position of its record.
type parkedView struct {
	WaitingMessage
	at diskqueue.Position
}

// viewParkedUnlocking reads parked or unloaded messages, which stay so. It drops damaged parked messages, and omits
// messages that have left the index meanwhile. The caller does not hold the disk lock.
func (c *Channel) viewParkedUnlocking(list []parkindex.Entry) (views []parkedView, damaged bool, err error) {
	messages, records, err := c.backlog.readParkedUnlocking(list)
	for i, m := range messages {
		if flying := c.backlog.unloadedAtLocked(list[i].Ticket); m == nil && flying != nil {
			flying.unreadable = true
			damaged = true
		} else if m == nil && c.dropDamagedParkedUnlocking(list[i]) {
			damaged = true
		}
	}
	now, wall := c.env.clock(), time.Now()
	for i, m := range messages {
		if _, ok := c.backlog.storedEntryLocked(list[i].Ticket); !ok || m == nil {
			continue
		}
		view := parkedView{viewOf(m, stateDeferred), records[i].Position}
		if c.backlog.unloadedAtLocked(list[i].Ticket) != nil {
			view.State = stateInFlight
		}
		view.Due = wall.Add(time.Duration(m.due - now))
		views = append(views, view)
	}
	return views, damaged, err
}

// eachParked is eachOnDisk for the parked and unloaded messages, whose records precede the unread ones.
func (br browser) eachParked(from diskqueue.Position, visit func(diskqueue.Position, *WaitingMessage) bool) (damaged bool, err error) {
	b := br.backlog
	for next := int64(0); ; {
		var list []parkindex.Entry
		b.mu.Lock()
		if b.hasStoredBodiesLocked() {
			list = b.parkedFromLocked(max(next, b.ticketFromLocked(from)), readMessages)
		}
		if len(list) == 0 {
			b.mu.Unlock()
			return damaged, nil
		}

		views, skipped, err := br.channel.viewParkedUnlocking(list)
		b.mu.Unlock()
		damaged = damaged || skipped
		if err != nil {
			return damaged, err
		}

		for i := range views {
			if !visit(views[i].at, &views[i].WaitingMessage) {
				return damaged, nil
			}
		}
		next = list[len(list)-1].Ticket + 1
	}
}

// findParked is findUnread for the parked and unloaded messages.
func (br browser) findParked(wanted idSet, found func(diskqueue.Position, *WaitingMessage) error) error {
	b := br.backlog
	for _, ticket := range br.parkedTickets(wanted) {
		var views []parkedView
		var err error
		b.mu.Lock()
		if p, ok := b.storedEntryLocked(ticket); ok {
			views, _, err = br.channel.viewParkedUnlocking([]parkindex.Entry{p})
		}
		b.mu.Unlock()
		if len(views) > 0 && wanted[views[0].ID] {
			delete(wanted, views[0].ID)
			err = found(views[0].at, &views[0].WaitingMessage)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// parkedTickets returns the tickets of the wanted messages that are parked or unloaded.
func (br browser) parkedTickets(wanted idSet) (tickets []int64) {
	b := br.backlog
	b.mu.Lock()
	defer b.mu.Unlock()

	keys := make(map[uint64]bool)
	for id := range wanted {
		if b.isParkedLocked(id) {
			keys[idset.Key(id)] = true
		}
	}
	for p := range b.parked.All() {
		if len(tickets) == len(keys) {
			break
		}
		if keys[p.Key] {
			tickets = append(tickets, p.Ticket)
		}
	}

	for id := range wanted {
		if m := b.known[id]; m != nil && m.unloaded() {
			tickets = append(tickets, m.ticket)
		}
	}
	return tickets
}

// adoptParkedLocked moves m to the deferred heap if it is a copy of a parked message. The disk lock is
// free.
func (c *Channel) adoptParkedLocked(m unreadMessage) {
	b := &c.backlog
	if p, parked := b.parked.Get(b.ticketFromLocked(m.at)); parked && p.Key == idset.Key(m.ID) && b.restoreLocked(p, m.Message) {
		c.pushDeferredLocked(m.Message)
	}
	b.releaseFinishedLocked()
}
