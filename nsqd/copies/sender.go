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
)

const (
	// commandSize is the approximate maximum of record bytes in one command. The last record may
	// exceed it.
	commandSize = 256 << 10
	// maxInFlight bounds the commands that await the replica's acknowledgement.
	maxInFlight = 8
	// maxBehind bounds the record bytes that are pending for a replica. A replica that falls
	// further behind is disconnected.
	maxBehind = 64 << 20
	// syncAhead is the number of pending bytes at which the resend pauses.
	syncAhead = 4 << 20

	// patience is the timeout for the replica's acknowledgement, and so bounds a publisher's wait.
	patience = 3 * time.Second
	// linger is how long a record that no caller waits for is held back, to be batched with others.
	linger = 5 * time.Millisecond
	// idleInterval is the interval between the empty commands that check an idle replica.
	idleInterval = time.Second
	// lookAgain is the delay before the next search, after no replica was found or one has failed.
	lookAgain = time.Second
	// sayAgain is the interval at which Complete is repeated for the same replica, because the
	// registry may have lost its data.
	sayAgain = 10 * time.Second
)

// SenderOptions configure a Sender.
type SenderOptions struct {
	// ID is this primary's replication ID, which is tied to its data directory. Name returns the
	// name that operators see: its broadcast address and HTTP port.
	ID   string
	Name func() string
	// Keepers returns the candidate replicas, the best first.
	Keepers func(context.Context) ([]Address, error)
	// Complete is called when a replica has all messages. It is retried until it returns nil, and
	// then repeated periodically in case the registry has lost the record.
	Complete func(keeper Address) error
	// TakeoverAfter is the failover delay; 0 disables automatic failover.
	TakeoverAfter time.Duration
	// Dial connects to the TCP address of an nsqd.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// TLS returns the configuration for dialling; if it is nil, TLS is not used. Secret is sent to
	// an nsqd that requires authentication.
	TLS    func() *tls.Config
	Secret string
	// All calls put for all unfinished messages, and stops at the first error from put. From the
	// time it takes a queue's snapshot, that queue's events must be reported to the Sender with the
	// given epoch.
	All func(epoch uint64, put func(Batch) error) error
	// Queues returns the names of all queues.
	Queues func() []string
	Log    hclog.Logger
}

// An Address holds the advertised addresses of an nsqd.
type Address struct{ TCP, HTTP string }

// A Sender replicates this nsqd's unfinished messages to a replica. It is safe for concurrent use.
// The methods that report events do not block.
//
// Deprecated: No program uses Sender. It remains only because it is a released name.
type Sender struct {
	o    SenderOptions
	head []byte // the header of each command, with a placeholder for the body size

	mu      sync.Mutex // no other lock is acquired while it is held
	link    *link      // nil without a replica
	last    uint64     // the most recent epoch
	problem string     // why replication is incomplete; "" if it is complete or the reason is unknown
	known   string     // HTTP address of the replica recorded in the registry
}

// NewSender returns a Sender that does nothing before Run.
//
// Deprecated: See Sender.
func NewSender(o SenderOptions) *Sender {
	return &Sender{o: o, head: headOf(o.ID)}
}

// Rename changes this primary's replication ID. It must be called before Run.
func (s *Sender) Rename(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.o.ID = id
	s.head = headOf(id)
}

func headOf(id string) []byte { return []byte("KEEP " + id + "\n\x00\x00\x00\x00") }

// A Receipt tracks messages that were sent to a replica. A nil Receipt means that they were not
// sent.
type Receipt struct{ command *command }

// Wait reports whether the replica has acknowledged the messages and is registered to deliver them
// in a failover. It blocks for no longer than patience.
func (r *Receipt) Wait() bool {
	if r == nil {
		return false
	}
	<-r.command.done
	return r.command.counts
}

// A command is one KEEP.
type command struct {
	text   []byte        // the whole command: Sender.head and the records
	size   int           // length of text, whose buffer is reused after the write
	done   chan struct{} // closed when the command is acknowledged or abandoned
	kept   bool          // it was acknowledged; set before done is closed, as is counts
	counts bool          // it was acknowledged by the replica recorded in the registry
	sent   time.Time

	finished int // offset of the last record if that is a recordFinished, else -1
	queue    string
}

// A link is one connection to a replica.
type link struct {
	epoch uint64
	addr  Address

	// Guarded by Sender.mu.
	open     *command   // the command being filled; may be nil
	full     []*command // to be sent
	sent     []*command // awaiting acknowledgement, the oldest first
	bytes    int        // total size of open, full and sent
	spare    []byte     // buffer for the next command; may be nil
	complete bool       // the replica has all messages
	lingers  bool       // a timer will send open
	again    bool       // a queue was emptied or deleted during the resend, which must restart
	ended    error      // the reason why the link closed

	wake chan struct{} // signals that there may be something to send
	room chan struct{} // signals that a command was acknowledged
	over chan struct{} // closed when ended is set
}

// Run selects replicas and replicates to them until ctx is done. known is the HTTP address of the
// last replica that had a complete copy, or "" if there was none.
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

// maxExplained bounds the number of failed candidates that Problem lists.
const maxExplained = 3

// explain records why replication is incomplete, and logs the reason if it has changed.
func (s *Sender) explain(problem string) {
	s.mu.Lock()
	known := s.problem == problem
	s.problem = problem
	s.mu.Unlock()
	if !known {
		s.o.Log.Warn(problem)
	}
}

// Problem returns why replication is incomplete, or "" if it is complete or is expected to be soon.
func (s *Sender) Problem() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem
}

// Keeper returns the replica's address, which is zero if there is none, and whether it has all
// unfinished messages.
func (s *Sender) Keeper() (addr Address, complete bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == nil {
		return Address{}, false
	}
	return s.link.addr, s.link.complete
}

// serve replicates to one replica until the link fails. It returns an error only if replication
// never became complete.
func (s *Sender) serve(ctx context.Context, addr Address) error {
	conn, err := s.dial(ctx, addr.TCP)
	if err != nil {
		return err
	}

	begin := appendBegin(nil, s.o.Name(), s.o.TakeoverAfter, s.o.Queues())
	s.mu.Lock()
	s.last++
	l := &link{epoch: s.last, addr: addr, wake: make(chan struct{}, 1), room: make(chan struct{}, 1), over: make(chan struct{})}
	s.link = l
	s.mu.Unlock()
	s.tell(l.epoch, func(c *command) {
		c.text = append(c.text, begin...)
		c.finished = -1
	})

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
	if errors.Is(l.ended, context.Canceled) { // this nsqd is shutting down
		return nil
	}
	s.explain("replication to " + addr.TCP + " was interrupted: " + l.ended.Error())
	return nil
}

// end closes the link and abandons all unacknowledged commands.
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

// tell calls add to append a record to the next command, wakes the writer, and returns the command.
// It returns nil if the link with that epoch has closed.
func (s *Sender) tell(epoch uint64, add func(*command)) *command { return s.append(epoch, true, add) }

// mention is like tell for a record that no caller waits for, and may delay it by linger.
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
	c.size = len(c.text)
	if c.size >= commandSize {
		l.full = append(l.full, c)
		l.open = nil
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

// command returns a new command without records. mu is held.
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

// Epoch returns the epoch of the current link, or 0 if there is no replica.
func (s *Sender) Epoch() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == nil {
		return 0
	}
	return s.link.epoch
}

// Put replicates a batch of messages. It must be called before a consumer can finish them.
func (s *Sender) Put(epoch uint64, b Batch) *Receipt {
	c := s.tell(epoch, func(c *command) {
		c.text = appendPut(c.text, b)
		c.finished = -1
	})
	if c == nil {
		return nil
	}
	return &Receipt{c}
}

// Finished reports that a message of the queue was finished.
func (s *Sender) Finished(epoch uint64, queue string, id ID) {
	s.mention(epoch, func(c *command) {
		if c.finished < 0 || c.queue != queue {
			c.finished = len(c.text)
			c.queue = queue
			c.text = appendNamed(c.text, recordFinished, queue)
		}
		c.text = append(c.text, id[:]...)
		record := c.text[c.finished:]
		beginRecord(record[:0], recordFinished, len(record)-5)
	})
}

// Returned reports that a message was requeued, or deferred until the given time in Unix
// nanoseconds.
func (s *Sender) Returned(epoch uint64, queue string, id ID, attempts uint16, until int64) {
	s.mention(epoch, func(c *command) {
		c.text = appendReturned(c.text, queue, id, attempts, until)
		c.finished = -1
	})
}

// Emptied reports that the queue was emptied.
func (s *Sender) Emptied(epoch uint64, queue string) { s.dropped(epoch, recordEmptied, queue) }

// Deleted reports that the queue was deleted.
func (s *Sender) Deleted(epoch uint64, queue string) { s.dropped(epoch, recordDeleted, queue) }

func (s *Sender) dropped(epoch uint64, kind byte, queue string) {
	s.tell(epoch, func(c *command) {
		c.text = appendNamed(c.text, kind, queue)
		c.finished = -1
		s.link.again = s.link.again || !s.link.complete
	})
}

// synchronize performs the resend: it sends all unfinished messages, and then announces the
// replica.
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

	again := false
	end := s.tell(l.epoch, func(c *command) {
		again = l.again
		if !again {
			c.text = beginRecord(c.text, recordEnd, 0)
			c.finished = -1
		}
	})
	switch {
	case again:
		s.end(l, errAgain)
	case end != nil:
		<-end.done
		if end.kept {
			s.announce(l)
		}
	}
}

// announce reports the replica through Complete, repeatedly until the link closes.
func (s *Sender) announce(l *link) {
	for complete := false; ; {
		err := s.o.Complete(l.addr)
		pause := sayAgain
		switch {
		case complete: // a failed repetition is harmless, because the registry already has the record
		case err != nil:
			s.explain("all messages are replicated to " + l.addr.TCP +
				", but failover is not possible until the registry records that replica: " + err.Error())
			pause = lookAgain
		default:
			s.mu.Lock()
			l.complete = true
			s.known = l.addr.HTTP
			s.problem = ""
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

// Leave tells the replica that this nsqd is shutting down, and reports whether it acknowledged
// that. With handOver, the replica delivers the remaining messages immediately; otherwise it waits
// for this nsqd to return. Leave blocks for no longer than patience.
func (s *Sender) Leave(handOver bool) (told bool) {
	word := byte(0)
	if handOver {
		word = 1
	}
	c := s.tell(s.Epoch(), func(c *command) {
		c.text = append(beginRecord(c.text, recordLeft, 1), word)
		c.finished = -1
	})
	return c != nil && (&Receipt{c}).Wait()
}

var (
	errOver = errors.New("the connection to the replica was closed")
	// errAgain restarts a resend, whose snapshots may contain messages that were dropped since.
	errAgain = errors.New("a topic or channel was emptied or deleted during the resend")
)

// write sends commands until the link fails or ctx is done.
func (s *Sender) write(ctx context.Context, l *link, conn *connection) error {
	idle := time.NewTicker(idleInterval)
	defer idle.Stop()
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
			binary.BigEndian.PutUint32(c.text[len(s.head)-4:], uint32(len(c.text)-len(s.head)))
			conn.SetWriteDeadline(time.Now().Add(patience))
			if _, err := conn.Write(c.text); err != nil {
				return err
			}
			s.written(l, c)
		}
	}
}

// written releases the command's buffer for reuse.
func (s *Sender) written(l *link, c *command) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cap(c.text) <= 2*commandSize {
		l.spare = c.text
	}
	c.text = nil
}

// next returns the next command to send, or nil if there is none. With asked, it returns an empty
// command if the link is idle.
func (s *Sender) next(l *link, asked bool) (*command, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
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
		c = l.open
		l.open = nil
		l.lingers = false
	case asked && len(l.sent) == 0:
		c = s.command(l)
	default:
		return nil, nil
	}

	c.sent = time.Now()
	l.sent = append(l.sent, c)
	return c, nil
}

// read reads the replica's acknowledgements until the link fails.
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
		c := l.sent[0]
		held := len(l.sent) >= maxInFlight
		l.sent = l.sent[1:]
		l.bytes -= c.size
		c.kept = true
		c.counts = l.addr.HTTP == s.known
		s.mu.Unlock()
		close(c.done)
		signal(l.room)
		if held {
			signal(l.wake)
		}
	}
}
