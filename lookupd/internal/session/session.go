package session

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/overlay"
	"nsqraft/lookupd/internal/replica"
)

const (
	magicTimeout   = 10 * time.Second // from accept to the four bytes of the magic
	commandTimeout = 10 * time.Second // from a command's first byte to its last, IDENTIFY's body included
	writeTimeout   = 5 * time.Second  // for a peer that does not read its answers

	// minIdleTimeout is the minimum idle time after which a connection is considered half-open.
	// It equals four PING intervals of nsqd. Upstream nsqlookupd waits forever.
	minIdleTimeout = time.Minute

	// endTimeout is how long a background mutation may wait for a leader. If the end of a
	// session is lost that way, the member later ends it as a session without a connection.
	endTimeout = 10 * time.Second

	// setActiveRetry is the delay before a failed SetActive is retried.
	setActiveRetry = 10 * time.Second

	// missedRetry is the interval at which handleMissedPings runs after two missed PINGs.
	missedRetry = 5 * time.Second

	maxLine = 4 << 10
	maxBody = 64 << 10
)

const magicV1 = "  V1"

// errBrokenConn means that the peer or this member has closed the connection.
var errBrokenConn = errors.New("connection closed")

// errReplaced closes a connection that has been silent since a newer connection identified with
// the same address.
var errReplaced = errors.New("the connection missed two PINGs, and the nsqd has a newer connection")

// errSessionEnded means that the registry no longer has the session, so the nsqd must reconnect
// and register again.
var errSessionEnded = errors.New("the session is no longer in the registry")

// errUnconfirmed closes a silent connection whose session the overlay would reopen only after a command.
var errUnconfirmed = errors.New("the connection missed two PINGs, and its session is no longer in the registry")

// errNotCommitted closes a connection whose command was neither committed nor deferred.
var errNotCommitted = errors.New("command not committed")

// session is one V1 connection of an nsqd.
//
// One goroutine serves it in rounds. A round reads all commands that have arrived and submits
// their mutations, so that pipelined REGISTERs share batches. It then answers them in order, each
// after its proposal has committed. A mutation that is not committed in time goes to the overlay
// and is answered with PENDING. Without an overlay the connection closes instead.
type session struct {
	*Server // the fields of this group are read-only
	conn    net.Conn
	remote  string
	opened  time.Time
	ctx     context.Context // ends with the connection

	// Unix nanoseconds of the last PING or IDENTIFY, for /debug.
	lastUpdate atomic.Int64
	// The nsqd's message count at its last PING; 0 if it is unknown.
	messages atomic.Int64
	// At the last PING, the nsqd had other sessions too.
	hasOtherSessions atomic.Bool
	// The sessions of the same process, for closePredecessors.
	siblings siblings

	info  *fsmpb.Producer // read-only once the session is live
	token string          // from IDENTIFY, for CloseRefused
	// cancelledAbsence is true if IDENTIFY cancelled a pending absence of the nsqd.
	cancelledAbsence bool
	// fallsBack is wire.Identity.FallsBack. isFallback is true if the connection began with FALLBACK. Both
	// are read-only once the session is live.
	fallsBack, isFallback bool
	// sendsBye is true if the nsqd sends BYE when it exits without messages.
	sendsBye         bool
	rival            atomic.Pointer[rival] // a newer connection with the same address; nil if none, or after recordActivity
	activeSinceRival atomic.Bool           // this connection sent a command after a rival had connected

	// The remaining fields are owned by the goroutine in serve. id is zero until IDENTIFY.
	id         fsm.SessionID
	identified bool
	r          *bufio.Reader
	w          *bufio.Writer
	responses  []response // of this round
	round      round

	tracked        *overlay.Session // nil before IDENTIFY, and with --committed-reads-only
	acceptsPending bool             // the nsqd learns from the answer to PING whether its session is committed
	registered     bool             // the nsqd has sent a REGISTER
	state          string           // of the last SetState
	sentMembership []byte           // the last one, as JSON

	silentAfter  time.Duration     // the idle time that means two missed PINGs
	inactiveAt   time.Time         // when markInactive is due; zero: never
	missedAt     time.Time         // when handleMissedPings is due; zero before IDENTIFY
	hadSetAside  bool              // at the last PING, some of its registrations were set aside
	replayed     *replica.Proposal // the FinishReplay; nil: none yet
	deactivation *replica.Proposal // the SetActive{false}; nil: active

	// Recorded for the decisions after the close; see liveness.Facts.
	notCommitted bool
	dropped      bool
	responseTime time.Duration
	detached     bool
	close        liveness.Close
}

// response is one response that has not been written yet.
type response struct {
	text     []byte
	mutation *fsmpb.Mutation   // that the overlay may defer, or nil
	proposal *replica.Proposal // nil if there is nothing to commit, or if a deferred round has not submitted mutation
	ping     bool              // a PING of an identified nsqd
	state    string            // the state that the nsqd sent with the PING
	identify bool              // the answer to IDENTIFY
	counted  bool              // a REGISTER or UNREGISTER
}

var okText = []byte("OK")

// serve reads and answers commands until the connection closes or must be closed. A non-nil error
// is the reason for closing it without a response.
func (s *session) serve() error {
	for {
		if err := s.awaitCommand(); err != nil {
			return unlessClosed(err)
		}
		s.responseTime = 0 // the nsqd did wait for the previous response
		arrived := time.Now()
		last, err := s.readCommands()
		if err == nil {
			err = s.writeResponses()
		}
		if !last && !errors.Is(err, os.ErrDeadlineExceeded) {
			s.responseTime = time.Since(arrived)
		}
		if last || err != nil {
			return unlessClosed(err)
		}
	}
}

// unlessClosed returns nil for errBrokenConn and err otherwise. A close by the peer is normal,
// and a close by this member was already logged.
func unlessClosed(err error) error {
	if errors.Is(err, errBrokenConn) {
		return nil
	}
	return err
}

// awaitCommand waits until there is data to read. After an error, the connection must close.
//
// A connection stays open if its nsqd freezes or loses power, so only its silence reveals such a failure. Four timers
// react to the silence. A zero time means that a timer is off. By default, they expire in this order:
//
//	silentAt      the session counts as silent, so lookups may list the nsqd last
//	s.missedAt    handleMissedPings looks for other evidence that the connection is dead
//	s.inactiveAt  the session is hidden from lookups, as in upstream NSQ
//	hangUp        the connection closes
func (s *session) awaitCommand() error {
	if s.r.Buffered() > 0 {
		return nil
	}

	idleSince := time.Now()
	hangUp := idleSince.Add(s.readTimeout())
	var silentAt time.Time
	if s.identified { // before IDENTIFY, there is no session to list
		silentAt = idleSince.Add(s.silentAfter)
	}

	silent := false
	defer func() {
		if silent { // the silence ends with the next command, or with the connection
			s.sessions.silences.set(s.id, false)
		}
	}()

	for {
		// The read deadline serves all four timers, and wake tells which of them has expired. If several expire
		// together, the order of the cases does not matter, because the next iteration handles the next timer.
		wake := earlier(earlier(hangUp, silentAt), earlier(s.inactiveAt, s.missedAt))
		s.conn.SetReadDeadline(wake)
		_, err := s.r.Peek(1)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, os.ErrDeadlineExceeded):
			// The connection has closed. The kind of close is recorded, because it later tells whether the nsqd has
			// exited.
			s.recordClose(err, time.Since(idleSince))
			return fmt.Errorf("%w: %w", errBrokenConn, err)
		case wake.Equal(hangUp):
			return err
		case wake.Equal(silentAt):
			silent = true
			silentAt = time.Time{}
			s.sessions.silences.set(s.id, true)
		case wake.Equal(s.inactiveAt):
			s.markInactive()
		default: // s.missedAt
			if err := s.handleMissedPings(); err != nil {
				return err
			}
		}
	}
}

// readTimeout returns the idle timeout. It is shorter before IDENTIFY, which an nsqd sends
// immediately.
func (s *session) readTimeout() time.Duration {
	if !s.identified {
		return minIdleTimeout
	}
	return s.idleTimeout()
}

// readCommands executes at least one command, and then all further commands that are completely
// buffered. If last is true, the connection must close after the responses are written.
func (s *session) readCommands() (last bool, err error) {
	for len(s.responses) == 0 || s.lineBuffered() {
		if !s.lineBuffered() {
			s.conn.SetReadDeadline(time.Now().Add(commandTimeout))
		}
		resp, err := s.readCommand()
		if refused := (*wire.Error)(nil); errors.As(err, &refused) {
			// As in upstream NSQ, every error closes the connection. Earlier commands are
			// answered first.
			s.logger.Error(fmt.Sprintf("[%s] - %s", s.remote, err))
			resp, err = response{text: []byte(refused.Error())}, nil
			last = true
		}
		if err != nil {
			return false, err
		}
		s.responses = append(s.responses, resp)
		if last {
			break
		}
	}
	return last, nil
}

func (s *session) readCommand() (response, error) {
	line, err := wire.ReadLine(s.r, maxLine)
	switch {
	case errors.Is(err, wire.ErrLineTooLong):
		return response{}, &wire.Error{Code: "E_INVALID", Text: fmt.Sprintf("line longer than %d bytes", maxLine)}
	case errors.Is(err, os.ErrDeadlineExceeded):
		return response{}, err
	case err != nil:
		return response{}, fmt.Errorf("%w: %w", errBrokenConn, err)
	}
	s.recordActivity()
	return s.exec(line)
}

// lineBuffered reports whether a command can be read without waiting for it.
func (s *session) lineBuffered() bool {
	buffered, _ := s.r.Peek(s.r.Buffered())
	return bytes.IndexByte(buffered, '\n') >= 0
}

// writeResponses writes the responses of the round and ends it. After an error, the connection must
// close without the remaining responses.
func (s *session) writeResponses() error {
	defer s.endRound()
	for i := range s.responses {
		if err := s.writeResponse(s.responses[i:]); err != nil {
			return err
		}
	}
	return s.w.Flush()
}

func (s *session) endRound() {
	s.resetRound()
	clear(s.responses) // release the mutations
	s.responses = s.responses[:0]
}

// writeResponse writes unanswered[0], after the commit that this response depends on. unanswered has the remaining
// responses of the round. After an error, the connection must close.
func (s *session) writeResponse(unanswered []response) error {
	if p := unanswered[0].proposal; p != nil && !p.Settled() {
		// The earlier responses, which are in the buffer, need not wait for this commit.
		if err := s.w.Flush(); err != nil {
			return err
		}
	}

	// If a fence has rejected the registration, it is proposed again. repeatRejected needs the later responses,
	// because the repeated registration must not overtake an UNREGISTER of the same name.
	if err := s.repeatRejected(unanswered); err != nil {
		return err
	}

	resp := unanswered[0]
	needsCommit := resp.proposal != nil || resp.mutation != nil // in a deferred round, a mutation has no proposal
	if needsCommit {
		committed, err := s.awaitCommit(resp)
		if err != nil {
			// The response to IDENTIFY has this member's HTTP address, at which the nsqd asks for the channels of a
			// new topic. The nsqd therefore gets that response even without a commit, unless the member is stopping
			// (left).
			if resp.identify && errors.Is(err, errNotCommitted) && !s.sessions.left() {
				s.announceBeforeClose()
			}
			return err
		}
		if !committed {
			resp.text = s.pendingResponse(resp)
		}
	}

	// These steps run here instead of when the command is read. The PING timers start only once IDENTIFY is answered,
	// and handlePing relies on the outcome of all earlier commands.
	switch {
	case resp.identify:
		s.identifiedAt(time.Now())
	case resp.ping:
		if err := s.handlePing(time.Now(), resp.state); err != nil {
			return err
		}
		// An nsqd that accepts PENDING takes an OK to its PING as proof that its deferred registrations are
		// committed. It therefore gets PENDING while the overlay still has mutations of the session.
		if s.acceptsPending && s.tracked != nil && s.tracked.Backlogged() {
			resp.text = pendingText
		}
		resp.text = s.withMembership(resp.text) // adds the members' addresses if the nsqd wants them
	}

	if s.mustReconnect() {
		// The overlay cannot commit a registration, for example because a fence has rejected it after PENDING. An OK
		// would now acknowledge that registration, so the connection closes and the nsqd registers again.
		return errBrokenConn
	}
	return wire.WriteFrame(s.w, resp.text)
}

// timedWriter gives each write to the peer its own deadline.
type timedWriter struct{ conn net.Conn }

func (t timedWriter) Write(p []byte) (int, error) {
	t.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	n, err := t.conn.Write(p)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("%w: %w", errBrokenConn, err)
	}
	return n, err
}

// earlier returns the earlier of two times. A zero time means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}
