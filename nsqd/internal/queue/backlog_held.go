package queue

import "iter"

// held tracks the records that were read from a disk queue and not yet released. Messages are
// finished in any order, but the queue can release only the records before the first unfinished
// one. The zero value is ready to use.
//
// Invariant: unfinished and finished are the sums over the count records from first on, and the first of
// these is unfinished. Whenever the queue's mutex is free, releasable is 0.
type held struct {
	first  int64        // ticket of the first record; 0 before the first message
	count  int64        // of records
	blocks []*heldBlock // in queue order; the first has the ticket first

	unfinished, finished int // total weights of the records

	releasable int64 // finished records before first that the disk queue still holds
}

// blockTickets is the number of consecutive tickets in a heldBlock.
const blockTickets = 64

// A heldBlock takes 9 bytes per record while all of them are parked or finished.
type heldBlock struct {
	messages *[blockTickets]*Message // of the records that are neither finished nor parked; may be nil
	inMemory int                     // their number
	weights  [blockTickets]int32     // negative once finished
	sums     [blockTickets]uint32    // see chanstate.Sum
	done     uint64                  // one bit for each record that was finished with its message
}

// A heldRecord describes one record. An unfinished record without a message is parked.
type heldRecord struct {
	message  *Message
	weight   int
	finished bool
}

func (r heldRecord) parked() bool { return r.message == nil && !r.finished }

const (
	// weightUnit is the body size in bytes that weighs as much as one more message. A limit on
	// weight therefore bounds both the number of messages and their bytes.
	weightUnit = 2 << 10

	// compactThreshold is the weight of finished records that a queue may retain without compaction:
	// 8,192 small messages, or 16 MiB of large ones.
	compactThreshold = 8192

	// compactWeight bounds the weight that one step of compaction moves.
	compactWeight = 4096
)

// weightOf returns the weight of a number of messages that have the given total size.
func weightOf(messages int, bytes int64) int { return messages + int(bytes/weightUnit) }

// has reports whether the ticket is that of an unreleased record.
func (h *held) has(ticket int64) bool { return ticket >= h.first && ticket < h.first+h.count }

// slot returns where an unreleased record is stored.
func (h *held) slot(ticket int64) (*heldBlock, int64) {
	return h.blocks[ticket/blockTickets-h.first/blockTickets], ticket % blockTickets
}

// at returns an unreleased record.
func (h *held) at(ticket int64) (r heldRecord) {
	block, i := h.slot(ticket)
	if block.messages != nil {
		r.message = block.messages[i]
	}
	weight := int(block.weights[i])
	r.weight, r.finished = max(weight, -weight), weight < 0
	return r
}

// from yields the records in order with their tickets, from the given ticket on.
func (h *held) from(ticket int64) iter.Seq2[int64, heldRecord] {
	return func(yield func(int64, heldRecord) bool) {
		for ticket := max(ticket, h.first); ticket < h.first+h.count && yield(ticket, h.at(ticket)); ticket++ {
		}
	}
}

// attach sets the message of a record that has none.
func (h *held) attach(ticket int64, m *Message) {
	block, i := h.slot(ticket)
	if block.messages == nil {
		block.messages = new([blockTickets]*Message)
	}
	block.messages[i] = m
	block.inMemory++
}

// detach removes the message of a record that has one. An unfinished record is then parked.
func (h *held) detach(ticket int64) {
	block, i := h.slot(ticket)
	block.messages[i] = nil
	block.inMemory--
	if block.inMemory == 0 && block.weights[blockTickets-1] != 0 { // add is done with it
		block.messages = nil
	}
}

// add returns the ticket of the next message read.
func (h *held) add(m *Message) int64 {
	h.first = max(h.first, 1)
	ticket := h.first + h.count
	weight := weightOf(1, int64(m.bodySize()))
	if len(h.blocks) == 0 || ticket%blockTickets == 0 {
		h.blocks = append(h.blocks, new(heldBlock))
	}
	block, i := h.slot(ticket)
	block.weights[i], block.sums[i] = int32(weight), m.recordSum
	h.attach(ticket, m)
	h.count++
	h.unfinished += weight
	return ticket
}

// finish marks the record with the ticket as finished, which may make records releasable. It ignores
// ticket 0 and records that are already finished or released.
func (h *held) finish(ticket int64) {
	if !h.has(ticket) {
		return
	}
	r := h.at(ticket)
	if r.finished {
		return
	}

	if r.message != nil {
		h.detach(ticket)
	}
	block, i := h.slot(ticket)
	block.weights[i] = -block.weights[i]
	h.unfinished -= r.weight
	h.finished += r.weight

	for ; h.count > 0 && h.blocks[0].weights[h.first%blockTickets] < 0; h.releasable++ {
		h.finished += int(h.blocks[0].weights[h.first%blockTickets])
		h.first, h.count = h.first+1, h.count-1
		if h.first%blockTickets == 0 {
			h.blocks[0], h.blocks = nil, h.blocks[1:]
		}
	}
	if h.count == 0 && cap(h.blocks) > readMessages {
		h.blocks = nil // frees the array after a burst
	}
}

// done is finish for a record whose message is finished too, and has not just moved to another record.
func (h *held) done(ticket int64) {
	if ticket > h.first && ticket < h.first+h.count {
		block, i := h.slot(ticket)
		block.done |= 1 << i
	}
	h.finish(ticket)
}

// isDone reports whether done was called for an unreleased record.
func (h *held) isDone(ticket int64) bool {
	block, i := h.slot(ticket)
	return block.done&(1<<i) != 0
}

// sum returns the chanstate.Sum of an unreleased record.
func (h *held) sum(ticket int64) uint32 {
	block, i := h.slot(ticket)
	return block.sums[i]
}

// takeReleasable returns how many records the caller must release from the disk queue.
func (h *held) takeReleasable() (n int64) {
	n, h.releasable = h.releasable, 0
	return n
}

// needsCompaction reports whether the finished records weigh at least pins and more than the unfinished
// ones. The second condition keeps the cost of compaction proportional to the space it frees.
func (h *held) needsCompaction(pins int) bool { return h.finished >= pins && h.finished > h.unfinished }

// oldestUnfinished returns the oldest unfinished messages, and the tickets of the parked ones: as many as
// must move to reduce the finished records to half of pins, up to compactWeight.
func (h *held) oldestUnfinished(pins int) (list []*Message, parked []int64) {
	retained, moved := h.finished, 0
	for ticket, r := range h.from(0) {
		switch {
		case retained <= pins/2 || moved >= compactWeight:
			return list, parked
		case r.finished:
			retained -= r.weight
		case r.parked():
			parked = append(parked, ticket)
			moved += r.weight
		default:
			list = append(list, r.message)
			moved += r.weight
		}
	}
	return list, parked
}

// unchangedTail returns the first ticket and the number of the last records that are unfinished and still
// have the attempts of their messages.
func (h *held) unchangedTail() (from, count int64) {
	for from = h.first + h.count; from > h.first; from-- {
		m := h.at(from - 1).message
		if m == nil || m.Attempts != m.readAttempts {
			break
		}
		count++
	}
	return from, count
}

// forget drops all records and returns how many there were.
func (h *held) forget() (release int64) {
	release = h.count
	*h = held{first: h.first + release, releasable: h.releasable}
	return release
}
