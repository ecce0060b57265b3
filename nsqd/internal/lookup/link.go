package lookup

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/wire"
)

const (
	// dialTimeout is upstream's value, and includes DNS resolution.
	dialTimeout = time.Second
	// answerTimeout bounds each write and the wait for each response. The wait starts at the
	// previous response, or at the command if none was outstanding.
	answerTimeout = 5 * time.Second
	// pingInterval is upstream's value. An nsqlookupd hides an nsqd that stops sending PING.
	// A shorter interval needs the nsqlookupd's consent, because upstream nsqlookupd logs every PING.
	pingInterval = 15 * time.Second
	// pendingInterval is how often a PING asks whether pending registrations are committed.
	pendingInterval = 500 * time.Millisecond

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

	// maxOutstanding bounds the commands that await a response. maxChunk bounds the commands in one
	// write, which is then at most about 34 KiB.
	maxOutstanding = 1024
	maxChunk       = 256

	// maxNotices bounds the changes that are queued for a slow nsqlookupd.
	maxNotices = 4096

	// maxAnswer is the maximum size of a response, in bytes. The longest is a response to PING
	// with a wire.Membership.
	maxAnswer = 16 << 10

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

// A connection is one connection to an nsqlookupd. One goroutine pipelines up to maxOutstanding
// commands, and another reads the responses.
type connection struct {
	link  *link
	conn  net.Conn
	slots chan struct{} // one element for each outstanding response

	frequentPings chan struct{} // receives one element if the nsqlookupd accepts wire.Identity.FrequentPings

	membership *wire.Membership // the last one received, or nil; owned by the goroutine in read

	// Owned by the goroutine in write.
	out   []byte
	state string                     // the state sent with the last PING
	known map[string]map[string]bool // the registered channels, by topic

	sendsCount bool // PING includes the message count, because the nsqlookupd is nsqraft's

	mu          sync.Mutex
	outstanding []command // commands awaiting a response, oldest first
}

// A command is a line, followed by a size-prefixed body unless body is nil.
type command struct {
	line string
	body []byte
}

// write sends IDENTIFY, the registrations, and then changes and heartbeats, until ctx is done or
// the connection fails.
func (c *connection) write(ctx context.Context) error {
	self := c.link.client.config.Identity()
	self.FallsBack = c.link.client.config.fallsBack()
	body, err := json.Marshal(self)
	if err != nil {
		return &stepError{"IDENTIFY", err}
	}

	// Discard the queued notices, because catchUp sends the current state.
	c.link.take()
	if err := c.send(ctx, []command{{"IDENTIFY", body}}); err != nil {
		return err
	}
	if err := c.catchUp(ctx); err != nil {
		return err
	}
	// nsqraft's nsqlookupd treats the first PING as the end of the replay, and then settles the
	// registrations left from earlier connections.
	if err := c.ping(ctx); err != nil {
		return err
	}

	ping := time.NewTicker(pingInterval)
	defer ping.Stop()
	var recheck <-chan time.Time
	detached := c.link.detached()
	for {
		if recheck == nil && c.link.isPending() {
			recheck = time.After(pendingInterval)
		}
		select {
		case <-recheck:
			recheck = nil
			if c.link.isPending() {
				err = c.ping(ctx)
			}
		case <-detached:
			detached = nil
			err = c.send(ctx, []command{{line: wire.DetachCommand}}) // its response ends the link
		case <-c.frequentPings:
			c.sendsCount = true
			ping.Reset(wire.FrequentPingInterval)
		case <-ping.C:
			c.link.log.Debug("LOOKUPD(" + c.link.addr + "): sending heartbeat")
			err = c.ping(ctx)
		case <-c.link.wake:
			notices, behind := c.link.take()
			if behind {
				err = c.catchUp(ctx)
			} else {
				err = c.follow(ctx, notices)
			}
			if err == nil && c.link.client.config.State() != c.state {
				err = c.ping(ctx)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
		if err != nil {
			return err
		}
	}
}

// ping sends the heartbeat "PING [STATE [MESSAGES]]", in which STATE may be empty. The registry records the
// last count if this nsqd disappears. An nsqlookupd ignores the arguments that it does not know.
func (c *connection) ping(ctx context.Context) error {
	c.state = c.link.client.config.State()
	line := "PING " + c.state
	if c.sendsCount {
		if n := c.link.client.config.Unfinished(); n > 0 {
			line += " " + strconv.Itoa(n)
		}
	}
	return c.send(ctx, []command{{line: strings.TrimSpace(line)}})
}

// follow sends one command for each notice.
func (c *connection) follow(ctx context.Context, notices []notice) error {
	var commands []command
	for _, n := range notices {
		kind := "topic"
		if n.Channel != "" {
			kind = "channel"
		}
		cmd := c.applyNotice(n)
		c.link.log.Info("LOOKUPD(" + c.link.addr + "): " + kind + " " + cmd.line)
		commands = append(commands, cmd)
	}
	return c.send(ctx, commands)
}

// catchUp sends the difference between the current registrations and those already sent. On a new
// connection, that is all of them.
func (c *connection) catchUp(ctx context.Context) error {
	registrations := c.link.client.config.Registrations()
	want := make(map[string]map[string]bool)
	for _, r := range registrations {
		if want[r.Topic] == nil {
			want[r.Topic] = make(map[string]bool)
		}
		if r.Channel != "" {
			want[r.Topic][r.Channel] = true
		}
	}

	var notices []notice
	for _, topic := range slices.Sorted(maps.Keys(c.known)) {
		if want[topic] == nil {
			notices = append(notices, notice{Registration{topic, ""}, false})
			continue
		}
		for _, channel := range slices.Sorted(maps.Keys(c.known[topic])) {
			if !want[topic][channel] {
				notices = append(notices, notice{Registration{topic, channel}, false})
			}
		}
	}

	// Registering a channel also registers its topic, so only a topic without channels needs a command of its own.
	for _, r := range registrations {
		known := c.known[r.Topic] != nil
		newChannel := r.Channel != "" && !c.known[r.Topic][r.Channel]
		newBareTopic := r.Channel == "" && !known && len(want[r.Topic]) == 0
		if newChannel || newBareTopic {
			notices = append(notices, notice{r, true})
		}
	}

	commands := make([]command, len(notices))
	for i, n := range notices {
		commands[i] = c.applyNotice(n)
		c.link.log.Debug("LOOKUPD(" + c.link.addr + "): " + commands[i].line)
	}
	if len(notices) > 0 {
		c.link.log.Info("LOOKUPD("+c.link.addr+"): synchronizing registrations", "commands", len(notices))
	}
	return c.send(ctx, commands)
}

// applyNotice applies the notice to c.known, and returns the command that sends it to the nsqlookupd.
func (c *connection) applyNotice(n notice) command {
	name := n.Topic
	if n.Channel != "" {
		name += " " + n.Channel
	}
	if n.exists {
		if c.known[n.Topic] == nil {
			c.known[n.Topic] = make(map[string]bool)
		}
		if n.Channel != "" {
			c.known[n.Topic][n.Channel] = true
		}
		return command{line: "REGISTER " + name}
	}
	if n.Channel == "" {
		delete(c.known, n.Topic) // the nsqlookupd also drops the topic's channels
	} else {
		delete(c.known[n.Topic], n.Channel)
	}
	return command{line: "UNREGISTER " + name}
}

// send writes commands in chunks, and blocks while maxOutstanding responses are outstanding.
func (c *connection) send(ctx context.Context, commands []command) error {
	for chunk := range slices.Chunk(commands, maxChunk) {
		for _, cmd := range chunk {
			select {
			case c.slots <- struct{}{}:
			case <-ctx.Done():
				return ctx.Err()
			}
			c.out = append(c.out, cmd.line...)
			c.out = append(c.out, '\n')
			if cmd.body != nil {
				c.out = binary.BigEndian.AppendUint32(c.out, uint32(len(cmd.body)))
				c.out = append(c.out, cmd.body...)
			}
		}
		c.addOutstanding(chunk)
		c.conn.SetWriteDeadline(time.Now().Add(answerTimeout))
		if _, err := c.conn.Write(c.out); err != nil {
			return &stepError{chunk[0].line, err}
		}
		c.out = c.out[:0]
	}
	return nil
}

// addOutstanding records that commands await responses.
func (c *connection) addOutstanding(commands []command) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.outstanding) == 0 {
		c.conn.SetReadDeadline(time.Now().Add(answerTimeout))
	}
	c.outstanding = append(c.outstanding, commands...)
}

// oldest returns the command to which the next response belongs.
func (c *connection) oldest() (command, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.outstanding) == 0 {
		return command{}, false
	}
	return c.outstanding[0], true
}

// answered records that the oldest command has received its response.
func (c *connection) answered() {
	c.link.mu.Lock()
	c.link.lastResponse, c.link.live = time.Now(), true // the first response is always IDENTIFY's
	c.link.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outstanding = c.outstanding[1:]
	if len(c.outstanding) > 0 {
		c.conn.SetReadDeadline(time.Now().Add(answerTimeout))
	} else {
		c.outstanding = nil
		c.conn.SetReadDeadline(time.Time{})
	}
	<-c.slots
}

// read reads responses until one is invalid or the connection closes.
func (c *connection) read() error {
	r := bufio.NewReader(c.conn)
	for {
		body, err := wire.ReadBody(r, maxAnswer)
		cmd, ok := c.oldest()
		switch {
		case err != nil && !ok:
			return &stepError{"connection lost", explainReadError(err)}
		case err != nil:
			return &stepError{cmd.line, explainReadError(err)}
		case !ok:
			return &stepError{"connection closed", fmt.Errorf("received a response with no command outstanding: %s", shortened(body))}
		}
		if err := c.check(cmd, body); err != nil {
			return err
		}
		c.answered()
	}
}

// httpAsSize is the start of an HTTP response, read as a size prefix.
const httpAsSize = 'H'<<24 | 'T'<<16 | 'T'<<8 | 'P'

// explainReadError converts a read error into a short explanation for the log.
func explainReadError(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("no response within %v", answerTimeout)
	}
	if size, ok := errors.AsType[*wire.SizeError](err); ok {
		if size.Size == httpAsSize {
			return errors.New("this address is an HTTP port; " +
				"set --lookupd-tcp-address to nsqlookupd's --tcp-address (port 4160 by default)")
		}
		return fmt.Errorf("invalid response: %w", size)
	}
	if errors.Is(err, io.EOF) {
		return errors.New("nsqlookupd has closed the connection")
	}
	return err
}

// check validates body as the response to cmd, and records its content in the link.
func (c *connection) check(cmd command, body []byte) error {
	if cmd.body == nil {
		return c.checkStatus(cmd, body)
	}
	if len(body) > 2 && string(body[:2]) == "E_" {
		return &stepError{cmd.line, errors.New(shortened(body))}
	}
	var welcome struct {
		peerInfo
		Pending bool `json:"pending"`
		Closing bool `json:"closing"` // the nsqlookupd has not registered this nsqd

		FrequentPings bool `json:"frequent_pings"`
	}
	if err := json.Unmarshal(body, &welcome); err != nil {
		return &stepError{"parsing response", errors.New(shortened(body))}
	}
	k, peer := c.link, welcome.peerInfo
	if welcome.Closing {
		k.setPeer(peer, false)
		return &stepError{cmd.line, errors.New("nsqlookupd cannot commit the registration; its cluster may have no quorum")}
	}
	if welcome.FrequentPings {
		signal(c.frequentPings)
	}
	k.setPending(welcome.Pending)
	k.log.Info(fmt.Sprintf("LOOKUPD(%s): peer info %+v", k.addr, peer))
	if peer.BroadcastAddress == "" {
		k.log.Error("LOOKUPD(" + k.addr + "): no broadcast address")
	}
	k.setPeer(peer, true)
	return nil
}

// checkStatus is check for the commands other than IDENTIFY.
func (c *connection) checkStatus(cmd command, body []byte) error {
	name, _, _ := strings.Cut(cmd.line, " ")
	status, membership, extended := strings.Cut(string(body), " ")
	if (status != "OK" && status != wire.Pending) || (extended && name != "PING") {
		return &stepError{cmd.line, errors.New(shortened(body))}
	}
	if extended {
		c.membership = new(wire.Membership)
		if err := json.Unmarshal([]byte(membership), c.membership); err != nil {
			return &stepError{"parsing response", errors.New(shortened(body))}
		}
	}

	k := c.link
	if name == wire.DetachCommand {
		k.cancel()
		return nil
	}
	k.setPending(status == wire.Pending)
	if name == "PING" && k.client.config.fallsBack() {
		k.client.fallback.pinged(k, c.membership, status == "OK")
	}
	return nil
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

// shortened returns a response, truncated for the log.
func shortened(body []byte) string {
	const most = 200
	if len(body) > most {
		return string(body[:most]) + "…"
	}
	return string(body)
}
