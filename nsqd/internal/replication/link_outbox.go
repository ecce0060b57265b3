package replication

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"nsqraft/nsqd/internal/idset"
)

const (
	// requestSize is the number of bytes at which a request is full. Its last record may exceed it.
	requestSize = 256 << 10
	// maxInFlight bounds the requests that await a response.
	maxInFlight = 8

	// scanAhead and scanShare bound the backlog in an outbox; see admitsBacklog.
	scanAhead = 1 << 20
	scanShare = 4

	commandHeader = len(Command) + 4
)

// A request is one REPLICATE command.
type request struct {
	kind     requestKind
	number   uint64
	data     []byte // the whole command; nil once its buffer is reused
	size     int
	bodies   int   // the part of size in recordPut
	backlog  int   // the part of bodies from addBacklog
	position int64 // Primary.position after the last Append in this request or before it
	sent     time.Time
	resent   bool // an earlier link has left it unanswered

	done       chan struct{} // closed when the request is answered or abandoned
	replicated bool          // a recorded replica has acknowledged it; set before done is closed
	refused    refusals      // the exceptions; set before done is closed
}

// A Receipt tracks appended messages. The zero value means that they were not sent to a replica.
type Receipt struct {
	request *request
	topic   string
}

// Wait reports whether a replica that the registry knows has acknowledged the messages. It returns
// when the link makes no progress, and any switchover has failed.
func (r Receipt) Wait() bool {
	if r.request == nil {
		return false
	}
	<-r.request.done
	_, refused := r.request.refused[r.topic]
	return r.request.replicated && !refused
}

// Unanswered returns a channel that is closed when Wait no longer blocks, or nil if that is already so.
func (r Receipt) Unanswered() <-chan struct{} {
	if r.request == nil {
		return nil
	}
	select {
	case <-r.request.done:
		return nil
	default:
		return r.request.done
	}
}

// An outbox batches records into requests and tracks them until they are answered.
type outbox struct {
	open     *request   // being filled; may be nil
	full     []*request // to be sent
	sent     []*request // oldest first
	finishes map[string][]idset.Range
	bytes    int // in all three lists
	bodies   int // the part of bytes in recordPut
	backlog  int // the part of bodies from addBacklog
	number   uint64
	writing  *request // the last result of next, whose data the connection may still use
	spare    []byte   // the buffer of an answered request, which the next one reuses

	// groupCommit keeps a request open while an earlier one with messages is unanswered, so that all the
	// publishes during one fsync of the holder share the next.
	groupCommit bool
}

// begin starts a request of the given kind, which later records join.
func (o *outbox) begin(kind requestKind) *request {
	o.seal()
	o.number++
	data := append(append(o.spare[:0], Command...), 0, 0, 0, 0, byte(kind))
	o.open = &request{kind: kind, number: o.number, data: binary.BigEndian.AppendUint64(data, o.number), done: make(chan struct{})}
	o.spare = nil
	return o.open
}

// add appends a record to the stream and returns its request.
func (o *outbox) add(r record) *request {
	if o.open == nil || len(o.open.data) >= requestSize {
		o.begin(requestRecords)
	}
	req := o.open
	before := o.open.size
	req.data = r.appendTo(req.data)
	o.bytes += len(req.data) - req.size
	req.size = len(req.data)
	if r.kind == recordPut {
		req.bodies += req.size - before
		o.bodies += req.size - before
	}
	return req
}

// addBacklog is add for messages that a scan has read.
func (o *outbox) addBacklog(r record) {
	before := o.bodies
	req := o.add(r)
	req.backlog += o.bodies - before
	o.backlog += o.bodies - before
}

// admitsBacklog reports whether the scan may continue. The backlog may occupy scanAhead bytes, so that
// publishes on the same connection wait little, or one in scanShare bytes of a fuller outbox. Requests
// are sent in order, so the backlog gets that share of the link however much is published.
func (o *outbox) admitsBacklog() bool { return o.backlog < max(scanAhead, o.bytes/scanShare) }

// finish adds finishes, which are held back so that adjacent ones form ranges. Sending a finish
// later than other records is always safe.
func (o *outbox) finish(queue string, keys []idset.Range) {
	if len(keys) == 0 {
		return
	}
	if o.finishes == nil {
		o.finishes = make(map[string][]idset.Range)
	}
	held := o.finishes[queue]
	if n := len(held); n > 0 && keys[0].First > 0 && held[n-1].Last == keys[0].First-1 {
		held[n-1].Last = keys[0].Last
		keys = keys[1:]
	}
	o.finishes[queue] = append(held, keys...)
	if len(held) > rangesPerRecord {
		o.flushFinishes()
	}
}

func (o *outbox) flushFinishes() {
	if len(o.finishes) == 0 {
		return
	}
	for _, queue := range slices.Sorted(maps.Keys(o.finishes)) {
		for r := range keyRecords(recordFinish, queue, o.finishes[queue]) {
			o.add(r)
		}
	}
	clear(o.finishes)
}

// send queues a request of its own, behind everything that was added before.
func (o *outbox) send(kind requestKind, payload []byte) *request {
	o.flushFinishes()
	req := o.begin(kind)
	req.data = append(req.data, payload...)
	o.bytes += len(req.data)
	req.size = len(req.data)
	o.seal()
	return req
}

func (o *outbox) seal() {
	if o.open != nil {
		o.full, o.open = append(o.full, o.open), nil
	}
}

// next returns the bytes of the next command. It returns nil if nothing is queued, if too many requests are in
// flight, or if a group commit keeps the only request open. The bytes are valid until the request is answered and
// next is called again.
func (o *outbox) next(now time.Time) []byte {
	// outbox.answered does not recycle the buffer of o.writing, because a response can arrive while the connection still
	// uses that buffer. The write has returned by now. o.writing is the newest request that was sent, so an empty
	// o.sent means that it is answered.
	if o.writing != nil && len(o.sent) == 0 {
		o.recycle(o.writing)
	}
	o.writing = nil
	if len(o.sent) >= maxInFlight {
		return nil
	}

	// The open request collects records while others wait in o.full. With groupCommit, it also stays open while the
	// holder syncs earlier messages, unless it has no room for more.
	syncing := o.groupCommit && slices.ContainsFunc(o.sent, func(r *request) bool { return r.bodies > 0 })
	openIsFull := o.open != nil && o.open.size >= requestSize
	if len(o.full) == 0 && (!syncing || openIsFull) {
		o.flushFinishes()
		o.seal()
	}
	if len(o.full) == 0 {
		return nil
	}

	req := o.full[0]
	o.full, o.sent = o.full[1:], append(o.sent, req)
	o.writing = req
	req.sent = now
	data := req.data
	binary.BigEndian.PutUint32(data[len(Command):], uint32(len(data)-commandHeader)) // the size is final only now
	return data
}

// answered removes and returns the oldest request in flight if it has that number, or else nil.
func (o *outbox) answered(number uint64) *request {
	if len(o.sent) == 0 || o.sent[0].number != number {
		return nil
	}
	req := o.sent[0]
	o.sent = o.sent[1:]
	o.bytes -= req.size
	o.bodies -= req.bodies
	o.backlog -= req.backlog
	if req != o.writing {
		o.recycle(req)
	}
	return req
}

// heartbeatDelaysMessages reports whether messages wait behind an unanswered heartbeat.
func (o *outbox) heartbeatDelaysMessages() bool {
	if o.bodies == 0 || len(o.sent) == 0 {
		return false
	}
	oldest := o.sent[0]
	return oldest.kind == requestRecords && oldest.size == commandHeader+requestHeader
}

func (o *outbox) recycle(req *request) {
	if cap(req.data) <= 2*requestSize {
		o.spare = req.data
	}
	req.data = nil
}

// takeAppended returns the unanswered requests that have receipts, and abandons the others.
func (o *outbox) takeAppended() (taken []*request) {
	o.seal()
	for _, req := range slices.Concat(o.sent, o.full) {
		if req.kind == requestRecords && req.position > 0 {
			taken = append(taken, req)
		} else {
			close(req.done)
		}
	}
	*o = outbox{}
	return taken
}

// resend queues a request from takeAppended with some of its records.
func (o *outbox) resend(req *request, records []record) {
	empty := o.begin(requestRecords)
	req.number = empty.number
	req.data = empty.data
	req.resent = true
	req.size = 0
	req.bodies = 0
	req.backlog = 0
	o.open = req
	for _, r := range records { // they have fitted into one request before
		o.add(r)
	}
	o.seal()
}

// resending reports whether a request from resend is unanswered.
func (o *outbox) resending() bool {
	return slices.ContainsFunc(slices.Concat(o.sent, o.full), func(r *request) bool { return r.resent })
}

// abandon ends all unanswered requests.
func (o *outbox) abandon() {
	o.seal()
	for _, req := range slices.Concat(o.sent, o.full) {
		close(req.done)
	}
	*o = outbox{}
}
