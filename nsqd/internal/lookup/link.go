package lookup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// dialTimeout is upstream's value, and includes DNS resolution.
	dialTimeout = time.Second

	// The delay before a reconnect doubles from minBackoff to maxBackoff. The limit is low
	// because a member without a quorum knows only the nsqds that are connected to it.
	// An nsqlookupd that denied access logs each attempt, so it is retried after deniedBackoff.
	// A connection that lasted for steadyTime, which exceeds answerTimeout, resets the delay.
	minBackoff    = 50 * time.Millisecond
	maxBackoff    = 500 * time.Millisecond
	deniedBackoff = 5 * time.Second
	steadyTime    = 10 * time.Second
	// hurryInterval is the minimum interval between the immediate reconnects of all links that
	// follow the loss of the last connection.
	hurryInterval = time.Second

	// repeatInterval is the minimum interval at which a repeated failure is logged above debug
	// level.
	repeatInterval = time.Minute

	// maxNotices bounds the changes that are queued for a slow nsqlookupd.
	maxNotices = 4096

	// listedFor is how long after its last response an nsqlookupd is assumed to still list this
	// nsqd. It is three ping intervals, which matches nsqraft's grace period for a broken
	// connection.
	listedFor = 3 * pingInterval

	magicV1 = "  V1"
)

// peerInfo is an nsqlookupd's response to IDENTIFY. The field order matches upstream's log line.
type peerInfo struct {
	TCPPort          int    `json:"tcp_port"`
	HTTPPort         int    `json:"http_port"`
	Version          string `json:"version"`
	BroadcastAddress string `json:"broadcast_address"`
}

// A notice records that a registration was added or removed.
type notice struct {
	Registration
	exists bool
}

// A link keeps this nsqd registered with one nsqlookupd until its context is cancelled.
type link struct {
	offer    offer    // guarded by policyFeed.mu
	standing standing // its state in trust
	contact  contact  // its state in fallback; guarded by fallback.mu

	// Read-only after newLink.
	client     *Client
	addr       string
	target     *target // nil unless it is a fallback link
	log        hclog.Logger
	ctx        context.Context
	cancel     context.CancelFunc
	wake       chan struct{} // holds one element if there may be something to send
	hurry      chan struct{} // unbuffered; run receives from it only during its backoff
	identified chan struct{} // holds one element after IDENTIFY was answered
	source     *source

	// Owned by run.
	lastLogged     time.Time // when a failure was last logged above debug
	lastLoggedStep string    // the step of that failure

	mu           sync.Mutex
	notices      []notice
	overflowed   bool                    // notices overflowed; new ones are dropped until the next take
	peer         peerInfo                // from the last IDENTIFY response
	lastResponse time.Time               // time of the last response, starting with IDENTIFY's; zero if there was none
	viaDialled   bool                    // HTTP requests go to the dialled host, not to the announced one
	pending      bool                    // the last answer was not committed
	live         bool                    // the current connection has received a response
	end          context.CancelCauseFunc // closes the connection; nil before the first one
}

func newLink(c *Client, addr string) *link {
	ctx, cancel := context.WithCancel(c.ctx)
	return &link{client: c, addr: addr, log: c.log, ctx: ctx, cancel: cancel, wake: make(chan struct{}, 1), hurry: make(chan struct{}),
		identified: make(chan struct{}, 1), source: newSource(addr), standing: newStanding(ctx)}
}

// notify queues a notice. It never blocks.
func (l *link) notify(n notice) {
	l.mu.Lock()
	if len(l.notices) == maxNotices {
		l.notices = nil
		l.overflowed = true
	}
	if !l.overflowed {
		l.notices = append(l.notices, n)
	}
	l.mu.Unlock()
	l.wakeWriter()
}

// wakeWriter wakes the connection's writer, so that it sends any changes.
func (l *link) wakeWriter() { signal(l.wake) }

// signal puts an element into c, unless c is full.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// disconnect closes the current connection, if any. run then reconnects immediately.
func (l *link) disconnect() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.end != nil {
		l.end(errReconnect)
	}
}

// take removes and returns the queued notices in order. overflowed reports that they exceeded
// maxNotices and were dropped.
func (l *link) take() (notices []notice, overflowed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	notices, overflowed = l.notices, l.overflowed
	l.notices, l.overflowed = nil, false
	return notices, overflowed
}

// listed reports whether the nsqlookupd is assumed to list this nsqd in its lookups.
func (l *link) listed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.lastResponse) < listedFor
}

// setPending records whether the last answer was uncommitted.
func (l *link) setPending(pending bool) {
	l.mu.Lock()
	changed := l.pending != pending
	l.pending = pending
	l.mu.Unlock()
	if !changed {
		return
	}
	l.wakeWriter()
	if pending {
		l.client.fallback.pending(l)
		l.log.Warn("LOOKUPD(" + l.addr + "): registrations are pending; this member serves them but cannot commit them yet")
	} else {
		l.log.Info("LOOKUPD(" + l.addr + "): registrations are committed")
	}
}

func (l *link) isPending() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pending
}

// committed reports whether the current connection has a committed registration.
func (l *link) committed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.live && !l.pending
}

// run keeps one TCP connection to the nsqlookupd, and reconnects with backoff. It returns when the link is removed, or
// when a fallback link is detached because it is no longer needed. It then cancels the link's context, which also stops
// the link's subscription to the settings.
func (l *link) run() {
	defer l.cancel()
	backoff := minBackoff
	for {
		begun := time.Now()
		level := hclog.Debug
		// Retries after a failure are logged at debug level. Each wait below raises the backoff, so it has its minimum here
		// only before the link's first failure.
		if backoff == minBackoff {
			level = hclog.Info
		}
		l.log.Log(level, "LOOKUP connecting to "+l.addr)

		err := l.runConnection()
		l.client.fallback.disconnected(l)
		l.client.topics.disconnected(l.source)
		if l.httpAddress() == "" {
			// New topics wait for this nsqlookupd's answers, and the trust in other links waits for it to state
			// its protection. A failed HTTP request normally ends both waits. No response to IDENTIFY has supplied
			// an HTTP address, however, so there is no such request, and the waits must end here.
			l.client.topics.failed(l.source)
			l.standing.decide()
		}

		if l.ctx.Err() != nil {
			return
		}
		if errors.Is(err, errReconnect) { // this nsqd has closed the connection in order to replace it at once
			continue
		}

		// After a long connection or a slow attempt to connect, a prompt retry causes no flood of connections, so the backoff
		// starts again.
		if time.Since(begun) >= steadyTime {
			backoff = minBackoff
			// The end of a long connection begins a new outage. Clearing lastLoggedStep keeps logFailure from treating it as a
			// repetition. A slow attempt that failed to connect belongs to the same outage.
			failure, ok := errors.AsType[*stepError](err)
			neverConnected := ok && failure.step == connectStep
			if !neverConnected {
				l.lastLoggedStep = ""
			}
		}
		// The nsqlookupd has denied access, or a fallback link has reached another server than its member. A prompt
		// retry would be refused again, and an nsqlookupd logs each denial.
		if denied(err) || errors.Is(err, errOtherMember) {
			backoff = deniedBackoff
			// Such an nsqlookupd does not list this nsqd any longer, so its earlier responses must not count.
			l.mu.Lock()
			l.lastResponse = time.Time{}
			l.mu.Unlock()
		}
		l.logFailure(err)
		l.client.hurry(l) // if this was the nsqd's last connection, the other links skip their backoff

		// The jitter keeps the nsqds from reconnecting all at once.
		select {
		case <-time.After(backoff/2 + rand.N(backoff/2)):
		case <-l.hurry: // the nsqd has lost its last connection, or has a new certificate
		case <-l.detached(): // the fallback has ended, and there is no connection on which to announce that
			return
		case <-l.ctx.Done():
			return
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

// errReconnect closes a connection that is to be replaced immediately.
var errReconnect = errors.New("reconnect requested")

// connectStep is the step of a failed attempt to connect.
const connectStep = "connect"

// A stepError is the error that closed a connection, with the step at which it occurred.
type stepError struct {
	step string
	err  error
}

func (e *stepError) Error() string { return e.step + " - " + e.err.Error() }
func (e *stepError) Unwrap() error { return e.err }

// denied reports whether err means that the nsqlookupd denied access, because it does not know or
// trust this nsqd's token or certificate.
func denied(err error) bool {
	step, isStep := errors.AsType[*stepError](err)
	unauthorized := isStep && strings.HasPrefix(step.err.Error(), "E_UNAUTHORIZED")
	op, isOp := errors.AsType[*net.OpError](err)
	tlsAlert := isOp && op.Op == "remote error"
	return unauthorized || tlsAlert
}

// logFailure logs err in upstream's format. A failure that repeats within repeatInterval is logged at
// debug level.
func (l *link) logFailure(err error) {
	step := ""
	if e, ok := errors.AsType[*stepError](err); ok {
		step = e.step
	}
	level := hclog.Error
	if step == l.lastLoggedStep && time.Since(l.lastLogged) < repeatInterval {
		level = hclog.Debug
	} else {
		l.lastLoggedStep, l.lastLogged = step, time.Now()
	}
	l.log.Log(level, fmt.Sprintf("LOOKUPD(%s): %v", l.addr, err))
}

// runConnection opens one connection and keeps the nsqlookupd up to date until it closes. It
// returns the reason why it closed.
func (l *link) runConnection() error {
	conn, preamble, err := l.dial(l.ctx)
	if err != nil {
		return &stepError{connectStep, err}
	}
	ctx, end := context.WithCancelCause(l.ctx)
	l.mu.Lock()
	l.end = end
	l.mu.Unlock()
	c := &connection{
		link:  l,
		conn:  conn,
		out:   []byte(preamble),
		slots: make(chan struct{}, maxOutstanding),
		known: make(map[string]map[string]bool),

		frequentPings: make(chan struct{}, 1),
	}
	var others sync.WaitGroup
	others.Go(func() {
		<-ctx.Done()
		conn.Close() // interrupts read and write
	})
	// A read is always pending, so a closed connection is noticed immediately.
	others.Go(func() { end(c.read()) })
	end(c.write(ctx))
	others.Wait()
	return context.Cause(ctx)
}

// setPeer records an IDENTIFY response and wakes subscribe. Rejections repeat rapidly, so an
// unchanged one is ignored.
func (l *link) setPeer(peer peerInfo, accepted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if accepted || peer != l.peer {
		l.peer = peer
		l.viaDialled = false // try the announced host again
		signal(l.identified)
	}
}
