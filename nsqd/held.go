package nsqd

// held tracks the records that were read from a disk queue and not yet released. Messages are
// finished in any order, but the queue can release only the records before the first unfinished
// one. The zero value is ready to use.
type held struct {
	first   int64        // ticket of records[0]; 0 before the first message
	records []heldRecord // in queue order

	unfinished, finished int // total weights of the records
}

type heldRecord struct {
	message *Message // nil once finished
	weight  int
}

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

// add returns the ticket of the next message read.
func (h *held) add(m *Message) int64 {
	if h.first == 0 {
		h.first = 1
	}
	weight := 1 + len(m.Body)/weightUnit
	h.records = append(h.records, heldRecord{m, weight})
	h.unfinished += weight
	return h.first + int64(len(h.records)) - 1
}

// finish marks the record with the ticket as finished and returns how many records the queue may
// release. It ignores ticket 0 and records that are already finished or released.
func (h *held) finish(ticket int64) (release int64) {
	i := ticket - h.first
	if i < 0 || i >= int64(len(h.records)) || h.records[i].message == nil {
		return 0
	}
	r := &h.records[i]
	r.message = nil
	h.unfinished -= r.weight
	h.finished += r.weight
	for release < int64(len(h.records)) && h.records[release].message == nil {
		h.finished -= h.records[release].weight
		release++
	}
	h.first += release
	if h.records = h.records[release:]; len(h.records) == 0 && cap(h.records) > readMessages {
		h.records = nil // frees the array after a burst
	}
	return release
}

// needsCompaction reports whether the finished records weigh at least pins and more than the unfinished
// ones. The second condition keeps the cost of compaction proportional to the space it frees.
func (h *held) needsCompaction(pins int) bool { return h.finished >= pins && h.finished > h.unfinished }

// oldestUnfinished returns the oldest unfinished messages: as many as must move to reduce the finished
// records to half of pins, up to compactWeight.
func (h *held) oldestUnfinished(pins int) (list []*Message) {
	retained, moved := h.finished, 0
	for _, r := range h.records {
		switch {
		case retained <= pins/2 || moved >= compactWeight:
			return list
		case r.message == nil:
			retained -= r.weight
		default:
			list = append(list, r.message)
			moved += r.weight
		}
	}
	return list
}

// forget drops all records and returns how many there were.
func (h *held) forget() (release int64) {
	release = int64(len(h.records))
	*h = held{first: h.first + release}
	return release
}
