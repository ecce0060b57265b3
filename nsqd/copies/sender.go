package copies

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/lineage"
)

const (
	// commandSize is about how many bytes of records are in one command at the most, beside a
	// last large message.
	commandSize = 256 << 10
	// maxInFlight is how many commands a keeper may owe an answer.
	maxInFlight = 8
	// maxBehind is how many bytes of records may wait for a keeper. One that is slower than that
	// is given up.
	maxBehind = 64 << 20
	// syncAhead is how many of them there may be for more to be sent of what there was before.
	syncAhead = 4 << 20

	// patience bounds the time that a keeper has for an answer, and so what a publisher waits
	// for it.
	patience = 3 * time.Second
	// linger is how long a record may wait for others to go with it, if nobody waits for it.
	linger = 5 * time.Millisecond
	// idleInterval is how often a keeper is asked whether it is there while nothing happens.
	idleInterval = time.Second
	// lookAgain is how long after no nsqd was found, or one has failed, the next is looked for.
	lookAgain = time.Second
	// sayAgain is how often Complete is called for the same keeper: who asks may have lost its disk.
	sayAgain = 10 * time.Second
	// positionInterval is the least time between two positions. Each costs both sides a file write.
	positionInterval = 20 * time.Millisecond
)

// SenderOptions are those of a Sender.
type SenderOptions struct {
	// ID is that of this owner, and stays the same as long as its data path. Name is what people
	// call it: its broadcast address and HTTP port.
	ID   string
	Name func() string
	// Keepers returns other nsqds, the best first.
	Keepers func(context.Context) ([]Address, error)
	// Complete is called when a keeper has everything: again and again until it returns nil, and then
	// now and again, as others may forget.
	Complete func(keeper Address) error
	// TakeoverAfter is how long this nsqd may be gone before the keeper delivers what it has; 0:
	// for ever.
	TakeoverAfter time.Duration
	// Dial connects to where an nsqd listens for TCP clients.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// TLS returns what to dial with; nil: no TLS. Secret is shown to an nsqd that asks for one.
	TLS    func() *tls.Config
	Secret string
	// All calls put for everything that is unfinished. From when it has done so for a queue, or
	// in between, the Sender has to be told with that epoch what happens to it. It ends with an
	// error of put.
	All func(epoch uint64, put func(Batch) error) error
	// Queues returns the names of all queues.
	Queues func() []string
	// History numbers the stream. All must reset it if messages are unreadable. With nil, a
	// replica trusts every resend.
	History *lineage.History
	Log     hclog.Logger
}

// An Address is where an nsqd listens.
type Address struct{ TCP, HTTP string }

// A Sender has a keeper know what this nsqd has to deliver. Its methods may be called from any
// goroutine, and but for Run and Damaged none of them waits.
type Sender struct {
	o    SenderOptions
	head []byte // of each command, without the size of the records

	mu      sync.Mutex // a leaf
	link    *link      // nil: no keeper
	last    uint64     // epoch
	problem string     // why there are no copies of everything, "" if that is not known or there are
	known   string     // HTTP address of the keeper that the registry knows

	replaced lineage.Spans // by the last complete resend
}

// NewSender returns a Sender that does nothing before Run.
func NewSender(o SenderOptions) *Sender {
	return &Sender{o: o, head: headOf(o.ID)}
}

// Rename has what is sent belong to another owner than before. It is called before Run.
func (s *Sender) Rename(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.o.ID, s.head = id, headOf(id)
}

// Report returns this primary's answer to LINEAGE. It is empty for the ID of another primary.
func (s *Sender) Report(id string) lineage.Report {
	s.mu.Lock()
	own, replaced := id == s.o.ID, s.replaced
	s.mu.Unlock()
	if !own || s.o.History == nil {
		return lineage.Report{}
	}
	return lineage.Report{Replaced: replaced, Primary: true, History: s.o.History.Spans()}
}

// Damaged records that this primary may have lost messages, and schedules a resend, after
// which the replica delivers the missing ones. It waits for the disk.
func (s *Sender) Damaged() {
	if s.o.History == nil {
		return
	}
	s.o.History.Reset()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link != nil {
		s.link.damaged = true
	}
}

func headOf(id string) []byte { return []byte("KEEP " + id + "\n\x00\x00\x00\x00") }

// A Receipt is for messages that were sent to a keeper. nil stands for those that were not.
type Receipt struct{ command *command }

// Wait returns whether the keeper has the messages, and is the one that will deliver them if this
// nsqd is gone. That takes no longer than patience.
func (r *Receipt) Wait() bool {
	if r == nil {
		return false
	}
	<-r.command.done
	return r.command.counts
}

// A command is one KEEP.
type command struct {
	text   []byte        // all of it: Sender.head, and records
	size   int           // of the text, which is another's once it was written
	done   chan struct{} // closed when it is answered, or given up
	kept   bool          // it was answered; set before done is closed, as is counts
	counts bool          // and the registry knows the keeper
	sent   time.Time

	finished int // where the last record begins if that is recordFinished, else -1
	queue    string
}

// A link is the time with one keeper.
type link struct {
	epoch   uint64
	addr    Address
	history lineage.Spans // before the first position of this link

	// Guarded by Sender.mu.
	open     *command   // not full yet; nil: none
	full     []*command // to be sent
	sent     []*command // and not answered, the oldest first
	bytes    int        // in all of them
	spare    []byte     // room for the next one; nil: none
	complete bool       // the keeper has all
	lingers  bool       // open is sent soon
	again    bool       // a queue was emptied while its messages were on their way: all is sent anew
	damaged  bool       // see Sender.Damaged
	ended    error      // why it is over

	wake chan struct{} // holds a token when there may be something to send
	room chan struct{} // holds one when something was answered
	over chan struct{} // closed with ended
}

// Run looks for a keeper and sends it what happens, until ctx ends. known is the HTTP address of
// the last that had everything, "" if none ever had.
func (s *Sender) Run(ctx context.Context, known string) {
	s.mu.Lock()
	s.known = known
	s.mu.Unlock()
	for ctx.Err() == nil {
		addrs, err := s.o.Keepers(ctx)
		if err == nil && len(addrs) == 0 {
			err = errors.New("no other nsqd is eligible")
		}
		if err != nil {
			s.explain("cannot find a replica: " + err.Error())
		}
		var failed []string
		for _, addr := range addrs {
			for err = errAgain; errors.Is(err, errAgain); {
				err = s.serve(ctx, addr)
			}
			if err == nil || ctx.Err() != nil {
				failed = nil
				break
			}
			failed = append(failed, addr.TCP+": "+err.Error())
		}
		if len(failed) > 0 {
			s.explain("cannot replicate to any nsqd: " + strings.Join(failed[:min(len(failed), maxExplained)], "; "))
		}
		select {
		case <-time.After(lookAgain):
		case <-ctx.Done():
		}
	}
}

// maxExplained bounds the nsqds of which is said why they keep no copies.
const maxExplained = 3

// explain notes why there are no copies of everything, and logs that if it is new.
func (s *Sender) explain(problem string) {
	s.mu.Lock()
	known := s.problem == problem
	s.problem = problem
	s.mu.Unlock()
	if !known {
		s.o.Log.Warn(problem)
	}
}

// Problem returns why there are no copies of everything; "" if there are, or will be soon.
func (s *Sender) Problem() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem
}

// Keeper returns the address of the keeper, a zero one if there is none, and whether it has all that is
// unfinished.
func (s *Sender) Keeper() (addr Address, complete bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == nil {
		return Address{}, false
	}
	return s.link.addr, s.link.complete
}

// serve has one keeper for as long as that goes well. The error is why it never had one.
func (s *Sender) serve(ctx context.Context, addr Address) error {
	conn, err := s.dial(ctx, addr.TCP)
	if err != nil {
		return err
	}
	var history lineage.Spans
	if s.o.History != nil {
		history = s.o.History.Spans()
	}
	// The first position precedes all messages: a copy without one could never be proven replaced.
	begin := s.appendPosition(s.appendHistory(appendBegin(nil, s.o.Name(), s.o.TakeoverAfter, s.o.Queues()), history))
	s.mu.Lock()
	s.last++
	l := &link{epoch: s.last, addr: addr, history: history, wake: make(chan struct{}, 1), room: make(chan struct{}, 1), over: make(chan struct{})}
	s.link = l
	s.mu.Unlock()
	s.tell(l.epoch, func(c *command) { c.text, c.finished = append(c.text, begin...), -1 })
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	all.Go(func() { s.end(l, s.write(ctx, l, conn)) })
	all.Go(func() { s.end(l, s.read(l, conn)) })
	all.Go(func() { s.synchronize(l) })
	select {
	case <-l.over:
	case <-ctx.Done():
		s.end(l, ctx.Err())
	}
	cancel()
	conn.Close()
	all.Wait()
	if !l.complete {
		return l.ended
	}
	if errors.Is(l.ended, context.Canceled) { // this nsqd ends
		return nil
	}
	s.explain("replication to " + addr.TCP + " was interrupted: " + l.ended.Error())
	return nil
}

// end gives up what the keeper has not answered.
func (s *Sender) end(l *link, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.ended != nil {
		return
	}
	l.ended = cmp.Or(err, errOver)
	s.link = nil
	given := slices.Concat(l.sent, l.full)
	if l.open != nil {
		given = append(given, l.open)
	}
	for _, c := range given {
		close(c.done)
	}
	l.sent, l.full, l.open = nil, nil, nil
	close(l.over)
}

// tell appends a record to the command that is sent next. nil: there is no keeper of that epoch.
func (s *Sender) tell(epoch uint64, add func(*command)) *command { return s.append(epoch, true, add) }

// mention is tell for what nobody waits for.
func (s *Sender) mention(epoch uint64, add func(*command)) { s.append(epoch, false, add) }

func (s *Sender) append(epoch uint64, waited bool, add func(*command)) *command {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.link
	if l == nil || l.epoch != epoch {
		return nil
	}
	if l.open == nil {
		l.open = s.command(l)
	}
	c := l.open
	add(c)
	l.bytes += len(c.text) - c.size
	if c.size = len(c.text); c.size >= commandSize {
		l.full, l.open = append(l.full, c), nil
	}
	switch {
	case waited || l.open == nil:
		signal(l.wake)
	case !l.lingers:
		l.lingers = true
		time.AfterFunc(linger, func() { signal(l.wake) })
	}
	return c
}

// command returns one without records. mu is held.
func (s *Sender) command(l *link) *command {
	c := &command{text: append(l.spare[:0], s.head...), done: make(chan struct{}), finished: -1}
	l.spare = nil
	return c
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Epoch returns that of the keeper; 0: there is none.
func (s *Sender) Epoch() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == nil {
		return 0
	}
	return s.link.epoch
}

// Put tells the keeper of messages, before anybody can have finished them.
func (s *Sender) Put(epoch uint64, b Batch) *Receipt {
	c := s.tell(epoch, func(c *command) { c.text, c.finished = appendPut(c.text, b), -1 })
	if c == nil {
		return nil
	}
	return &Receipt{c}
}

// Finished tells it that a message of the queue is finished.
func (s *Sender) Finished(epoch uint64, queue string, id ID) {
	s.mention(epoch, func(c *command) {
		if c.finished < 0 || c.queue != queue {
			c.finished, c.queue = len(c.text), queue
			c.text = appendNamed(c.text, recordFinished, queue)
		}
		c.text = append(c.text, id[:]...)
		record := c.text[c.finished:]
		beginRecord(record[:0], recordFinished, len(record)-5)
	})
}

// Returned tells it that a message waits in the queue again, or is deferred until then.
func (s *Sender) Returned(epoch uint64, queue string, id ID, attempts uint16, until int64) {
	s.mention(epoch, func(c *command) {
		c.text, c.finished = appendReturned(c.text, queue, id, attempts, until), -1
	})
}

// Created announces that the queue exists, even if it never receives a message.
func (s *Sender) Created(epoch uint64, queue string) {
	s.tell(epoch, func(c *command) {
		c.text, c.finished = appendExtension(c.text, extensionCreated, appendName(nil, queue)), -1
	})
}

// Emptied tells it that the queue has nothing any more.
func (s *Sender) Emptied(epoch uint64, queue string) { s.dropped(epoch, recordEmptied, queue) }

// Deleted tells it that the queue is gone.
func (s *Sender) Deleted(epoch uint64, queue string) { s.dropped(epoch, recordDeleted, queue) }

func (s *Sender) dropped(epoch uint64, kind byte, queue string) {
	s.tell(epoch, func(c *command) {
		c.text, c.finished = appendNamed(c.text, kind, queue), -1
		s.link.again = s.link.again || !s.link.complete
	})
}

// synchronize sends all that is unfinished.
func (s *Sender) synchronize(l *link) {
	put := func(b Batch) error {
		for {
			s.mu.Lock()
			behind := l.bytes
			s.mu.Unlock()
			if behind < syncAhead {
				break
			}
			select {
			case <-l.room:
			case <-l.over:
				return errOver
			}
		}
		if s.Put(l.epoch, b) == nil {
			return errOver
		}
		return nil
	}
	if err := s.o.All(l.epoch, put); err != nil {
		if !errors.Is(err, errOver) {
			s.end(l, fmt.Errorf("read the backlog for the replica: %w", err))
		}
		return
	}
	var history lineage.Spans
	if s.o.History != nil { // it may have been reset during the resend
		now := s.o.History.Spans()
		history = slices.DeleteFunc(l.history, func(span lineage.Span) bool { return !now.Covers(lineage.Spans{span}) })
	}
	again := false
	end := s.tell(l.epoch, func(c *command) {
		if again = l.again; !again {
			c.text, c.finished = beginRecord(s.appendHistory(c.text, history), recordEnd, 0), -1
		}
	})
	switch {
	case again:
		s.end(l, errAgain)
	case end != nil:
		if <-end.done; end.kept {
			s.mu.Lock()
			s.replaced = history
			s.mu.Unlock()
			s.announce(l)
		}
	}
}

// appendPosition advances the history, which writes a file, so mu must not be held.
func (s *Sender) appendPosition(b []byte) []byte {
	if s.o.History == nil {
		return b
	}
	return appendExtension(b, extensionPosition, binary.BigEndian.AppendUint64(nil, s.o.History.Advance()))
}

func (s *Sender) appendHistory(b []byte, history lineage.Spans) []byte {
	if s.o.History == nil {
		return b
	}
	return appendExtension(b, extensionHistory, history.Append(nil))
}

// announce has others know where the copies are, for as long as they are there.
func (s *Sender) announce(l *link) {
	for complete := false; ; {
		err := s.o.Complete(l.addr)
		pause := sayAgain
		switch {
		case complete: // whoever does not hear it now knows it from before
		case err != nil:
			s.explain("all messages are replicated to " + l.addr.TCP + ", but failover is not possible until the registry records that replica: " + err.Error())
			pause = lookAgain
		default:
			s.mu.Lock()
			l.complete, s.known, s.problem = true, l.addr.HTTP, ""
			s.mu.Unlock()
			s.o.Log.Info("all messages are replicated to " + l.addr.TCP)
			complete = true
		}
		select {
		case <-time.After(pause):
		case <-l.over:
			return
		}
	}
}

// Leave tells the keeper that this nsqd ends: with handOver it shall deliver what is left at
// once, else wait for its return. It waits for the answer, no longer than patience.
func (s *Sender) Leave(handOver bool) (told bool) {
	word := byte(0)
	if handOver {
		word = 1
	}
	c := s.tell(s.Epoch(), func(c *command) { c.text, c.finished = append(beginRecord(c.text, recordLeft, 1), word), -1 })
	return c != nil && (&Receipt{c}).Wait()
}

var (
	errOver = errors.New("the connection to the replica was closed")
	// errAgain: what was emptied may be among what was sent after it.
	errAgain = errors.New("a topic or channel was emptied or deleted during the resend")
)

// write sends commands.
func (s *Sender) write(ctx context.Context, l *link, conn *connection) error {
	idle := time.NewTicker(idleInterval)
	defer idle.Stop()
	numbered := time.Now() // when the last position was sent
	for {
		asked := false
		select {
		case <-l.wake:
		case <-idle.C:
			asked = true
		case <-ctx.Done():
			return ctx.Err()
		}
		for {
			c, err := s.next(l, asked)
			if c == nil || err != nil {
				if err != nil {
					return err
				}
				break
			}
			asked = false
			if c.sent.Sub(numbered) >= positionInterval {
				c.text, numbered = s.appendPosition(c.text), c.sent
			}
			binary.BigEndian.PutUint32(c.text[len(s.head)-4:], uint32(len(c.text)-len(s.head)))
			conn.SetWriteDeadline(time.Now().Add(patience))
			if _, err := conn.Write(c.text); err != nil {
				return err
			}
			s.written(l, c)
		}
	}
}

// written gives the room of the command to another.
func (s *Sender) written(l *link, c *command) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cap(c.text) <= 2*commandSize {
		l.spare = c.text
	}
	c.text = nil
}

// next returns the command to be sent now, nil for none; with asked an empty one if nothing is on
// its way.
func (s *Sender) next(l *link, asked bool) (*command, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case l.damaged && l.complete:
		return nil, errors.New("this nsqd found damage on its disk and must resend its messages")
	case l.bytes > maxBehind:
		return nil, fmt.Errorf("the replica is %d MB behind", l.bytes>>20)
	case len(l.sent) > 0 && time.Since(l.sent[0].sent) > patience:
		return nil, fmt.Errorf("no response within %v", patience)
	case len(l.sent) >= maxInFlight:
		return nil, nil
	}
	var c *command
	switch {
	case len(l.full) > 0:
		c, l.full = l.full[0], l.full[1:]
	case l.open != nil:
		c, l.open, l.lingers = l.open, nil, false
	case asked && len(l.sent) == 0:
		c = s.command(l)
	default:
		return nil, nil
	}
	c.sent = time.Now()
	l.sent = append(l.sent, c)
	return c, nil
}

// read takes the answers.
func (s *Sender) read(l *link, conn *connection) error {
	for {
		if _, err := conn.answer(); err != nil {
			return err
		}
		s.mu.Lock()
		if len(l.sent) == 0 {
			s.mu.Unlock()
			return errors.New("received a response with no command outstanding")
		}
		c, held := l.sent[0], len(l.sent) >= maxInFlight
		l.sent = l.sent[1:]
		l.bytes -= c.size
		c.kept, c.counts = true, l.addr.HTTP == s.known
		s.mu.Unlock()
		close(c.done)
		signal(l.room)
		if held {
			signal(l.wake)
		}
	}
}
