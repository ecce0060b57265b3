package lookup

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/api/wire"
)

const (
	// answerTimeout bounds each write and the wait for each response. The wait starts at the
	// previous response, or at the command if none was outstanding.
	answerTimeout = 5 * time.Second
	// pingInterval is upstream's value. An nsqlookupd hides an nsqd that stops sending PING.
	// A shorter interval needs the nsqlookupd's consent, because upstream nsqlookupd logs every PING.
	pingInterval = 15 * time.Second
	// pendingInterval is how often a PING asks whether pending registrations are committed.
	pendingInterval = 500 * time.Millisecond

	// maxOutstanding bounds the commands that await a response. maxChunk bounds the commands in one
	// write, which is then at most about 34 KiB.
	maxOutstanding = 1024
	maxChunk       = 256
)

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
// the connection fails. It never returns nil. It does not wait for the responses, which read checks.
func (c *connection) write(ctx context.Context) error {
	self := c.link.client.config.Identity()
	self.FallsBack = c.link.client.config.fallsBack()
	body, err := json.Marshal(self)
	if err != nil {
		return &stepError{"IDENTIFY", err}
	}

	// Discard the queued changes of topics and channels, because catchUp sends all current registrations. This must
	// precede catchUp, or a change made after catchUp has read the registrations would be lost.
	c.link.take()
	if err := c.send(ctx, []command{{"IDENTIFY", body}}); err != nil {
		return err
	}
	if err := c.catchUp(ctx); err != nil {
		return err
	}
	// The first PING tells nsqraft's nsqlookupd that all registrations have been sent. The nsqlookupd can then
	// remove those that are left from earlier connections.
	if err := c.ping(ctx); err != nil {
		return err
	}

	ping := time.NewTicker(pingInterval)
	defer ping.Stop()
	var recheck <-chan time.Time  // nil unless a check of pending registrations is scheduled
	detached := c.link.detached() // nil unless this is a fallback link
	for {
		// The nsqlookupd does not announce that it has committed pending registrations. Only the response
		// to another command shows it, so an extra PING asks.
		if recheck == nil && c.link.isPending() {
			recheck = time.After(pendingInterval)
		}
		select {
		case <-recheck:
			recheck = nil
			if c.link.isPending() { // another response may have reported the commit in the meantime
				err = c.ping(ctx)
			}
		case <-detached:
			// The fallback no longer needs this link. DETACH tells the member that the nsqd is not exiting.
			detached = nil                                           // a closed channel would be selected again
			err = c.send(ctx, []command{{line: wire.DetachCommand}}) // its response ends the link
		case <-c.frequentPings:
			// The response to IDENTIFY has accepted frequent PINGs. Only nsqraft's nsqlookupd does that, and it also
			// uses the count of the nsqd's messages that a PING can carry.
			c.sendsCount = true
			ping.Reset(wire.FrequentPingInterval)
		case <-ping.C:
			c.link.log.Debug("LOOKUPD(" + c.link.addr + "): sending heartbeat")
			err = c.ping(ctx)
		case <-c.link.wake: // the registrations or the nsqd's state may have changed
			notices, overflowed := c.link.take()
			if overflowed { // changes were dropped, so catchUp compares all registrations with those sent
				err = c.catchUp(ctx)
			} else {
				err = c.follow(ctx, notices)
			}
			// PING carries the nsqd's state, and a change such as a drain must not wait for the next heartbeat.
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

// catchUp sends the difference between the current registrations and those already sent, which c.known
// holds. On a new connection, that is all of them. Afterwards, c.known equals the current registrations.
func (c *connection) catchUp(ctx context.Context) error {
	registrations := c.link.client.config.Registrations()
	want := make(map[string]map[string]bool) // the current channels by topic, in the form of c.known
	for _, r := range registrations {
		if want[r.Topic] == nil {
			want[r.Topic] = make(map[string]bool)
		}
		if r.Channel != "" {
			want[r.Topic][r.Channel] = true
		}
	}

	// Unregister the names that no longer exist. Unregistering a topic also unregisters its channels.
	var notices []notice
	for _, topic := range slices.Sorted(maps.Keys(c.known)) {
		if want[topic] == nil {
			notices = append(notices, notice{Registration: Registration{topic, ""}, exists: false})
			continue
		}
		for _, channel := range slices.Sorted(maps.Keys(c.known[topic])) {
			if !want[topic][channel] {
				notices = append(notices, notice{Registration: Registration{topic, channel}, exists: false})
			}
		}
	}

	// Register the new names. Registering a channel also registers its topic, so only a topic without channels
	// needs a command of its own.
	for _, r := range registrations {
		topicKnown := c.known[r.Topic] != nil
		newChannel := r.Channel != "" && !c.known[r.Topic][r.Channel]
		newBareTopic := r.Channel == "" && !topicKnown && len(want[r.Topic]) == 0
		if newChannel || newBareTopic {
			notices = append(notices, notice{Registration: r, exists: true})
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
	c.link.lastResponse = time.Now()
	c.link.live = true // the first response is always IDENTIFY's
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
