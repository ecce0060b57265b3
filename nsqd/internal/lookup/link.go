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
	offer    offer // guarded by policyFeed.mu
	standing standing
	contact  contact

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

func newLink(l *Client, addr string) *link {
	ctx, cancel := context.WithCancel(l.ctx)
	return &link{client: l, addr: addr, log: l.log, ctx: ctx, cancel: cancel, wake: make(chan struct{}, 1), hurry: make(chan struct{}),
		identified: make(chan struct{}, 1), source: newSource(addr), standing: newStanding(ctx)}
}

// notify queues a notice. It never blocks.
func (k *link) notify(n notice) {
	k.mu.Lock()
	if len(k.notices) == maxNotices {
		k.notices, k.overflowed = nil, true
	}
	if !k.overflowed {
		k.notices = append(k.notices, n)
	}
	k.mu.Unlock()
	k.wakeWriter()
}

// wakeWriter wakes the connection's writer, so that it sends any changes.
func (k *link) wakeWriter() { signal(k.wake) }

// signal puts an element into c, unless c is full.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// disconnect closes the current connection, if any. run then reconnects immediately.
func (k *link) disconnect() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.end != nil {
		k.end(errReconnect)
	}
}

// take removes and returns the queued notices in order. behind reports that they overflowed and
// were dropped.
func (k *link) take() (notices []notice, behind bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	notices, behind = k.notices, k.overflowed
	k.notices, k.overflowed = nil, false
	return notices, behind
}

// listed reports whether the nsqlookupd is assumed to list this nsqd in its lookups.
func (k *link) listed() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return time.Since(k.lastResponse) < listedFor
}

// setPending records whether the last answer was uncommitted.
func (k *link) setPending(pending bool) {
	k.mu.Lock()
	changed := k.pending != pending
	k.pending = pending
	k.mu.Unlock()
	if !changed {
		return
	}
	k.wakeWriter()
	if pending {
		k.client.fallback.pending(k)
		k.log.Warn("LOOKUPD(" + k.addr + "): registrations are pending; this member serves them but cannot commit them yet")
	} else {
		k.log.Info("LOOKUPD(" + k.addr + "): registrations are committed")
	}
}

func (k *link) isPending() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.pending
}

// committed reports whether the current connection has a committed registration.
func (k *link) committed() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.live && !k.pending
}

// run connects to the nsqlookupd, and reconnects with backoff until the link is removed.
func (k *link) run() {
	defer k.cancel()
	backoff := minBackoff
	for {
		begun := time.Now()
		level := hclog.Debug
		if backoff == minBackoff {
			level = hclog.Info
		}
		k.log.Log(level, "LOOKUP connecting to "+k.addr)

		err := k.runConnection()
		k.client.fallback.disconnected(k)
		k.client.topics.disconnected(k.source)
		if k.httpAddress() == "" {
			k.client.topics.failed(k.source)
			k.standing.decide()
		}

		if k.ctx.Err() != nil {
			return
		}
		if errors.Is(err, errReconnect) {
			continue
		}

		if time.Since(begun) >= steadyTime {
			backoff = minBackoff
			if step, ok := errors.AsType[*stepError](err); !ok || step.step != connectStep { // a slow attempt is no recovery
				k.lastLoggedStep = ""
			}
		}
		if denied(err) || errors.Is(err, errOtherMember) {
			backoff = deniedBackoff
			k.mu.Lock()
			k.lastResponse = time.Time{} // the nsqlookupd has also dropped the registrations of earlier connections
			k.mu.Unlock()
		}
		k.logFailure(err)
		k.client.hurry(k)

		// The jitter keeps the nsqds from reconnecting all at once.
		select {
		case <-time.After(backoff/2 + rand.N(backoff/2)):
		case <-k.hurry:
		case <-k.detached():
			return
		case <-k.ctx.Done():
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
	step, _ := errors.AsType[*stepError](err)
	alert, ok := errors.AsType[*net.OpError](err)
	return (step != nil && strings.HasPrefix(step.err.Error(), "E_UNAUTHORIZED")) || (ok && alert.Op == "remote error") // a TLS alert
}

// logFailure logs err in upstream's format. A failure that repeats within repeatInterval is logged at
// debug level.
func (k *link) logFailure(err error) {
	step := ""
	if e, ok := errors.AsType[*stepError](err); ok {
		step = e.step
	}
	level := hclog.Error
	if step == k.lastLoggedStep && time.Since(k.lastLogged) < repeatInterval {
		level = hclog.Debug
	} else {
		k.lastLoggedStep, k.lastLogged = step, time.Now()
	}
	k.log.Log(level, fmt.Sprintf("LOOKUPD(%s): %v", k.addr, err))
}

// runConnection opens one connection and keeps the nsqlookupd up to date until it closes. It
// returns the reason why it closed.
func (k *link) runConnection() error {
	conn, preamble, err := k.dial(k.ctx)
	if err != nil {
		return &stepError{connectStep, err}
	}
	ctx, end := context.WithCancelCause(k.ctx)
	k.mu.Lock()
	k.end = end
	k.mu.Unlock()
	c := &connection{
		link:  k,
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
func (k *link) setPeer(peer peerInfo, accepted bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if accepted || peer != k.peer {
		k.peer, k.viaDialled = peer, false
		signal(k.identified)
	}
}
