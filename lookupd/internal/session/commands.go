package session

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/replica"
)

// This file turns the commands of an nsqd into mutations of the registry.
//
// An nsqd may send thousands of REGISTERs without waiting for a response. A handler therefore submits its
// mutation and returns a response that refers to the proposal, so that many commands share one log entry.
// session.writeResponse later waits for the commit and writes the response. See "Write path" in
// lookupd/DESIGN.md.

// exec executes one command line. An error that wraps a *wire.Error is sent to the client. Any
// other error closes the connection without a response.
func (s *session) exec(line []byte) (response, error) {
	// As in upstream NSQ, trim the line and split at every space, so that two consecutive spaces
	// enclose an empty argument.
	name, rest, found := strings.Cut(string(bytes.TrimSpace(line)), " ")
	var args []string
	if found {
		args = strings.Split(rest, " ")
	}
	switch name {
	case "PING":
		s.messages.Store(messagesOf(args))
		return response{text: okText, ping: s.identified, state: stateOf(args)}, nil
	case "IDENTIFY":
		return s.identify()
	case "REGISTER":
		return s.register(args)
	case "UNREGISTER":
		return s.unregister(args)
	case "BYE":
		return s.bye(args)
	case "FALLBACK":
		return s.beginFallback(args)
	case "DETACH":
		return s.detach()
	}
	return response{}, &wire.Error{Code: "E_INVALID", Text: "invalid command " + name}
}

// identify handles IDENTIFY. It reads the nsqd's description from the body, and opens the session.
func (s *session) identify() (response, error) {
	if s.identified {
		return response{}, &wire.Error{Code: "E_INVALID", Text: "cannot IDENTIFY again"}
	}
	// The body may arrive late, so answer the earlier commands first.
	if err := s.writeResponses(); err != nil {
		return response{}, err
	}
	s.conn.SetReadDeadline(time.Now().Add(commandTimeout))
	body, err := wire.ReadBody(s.r, maxBody)
	if err != nil {
		return response{}, badBody(err)
	}
	p, peer, err := decodeProducer(body)
	if err != nil {
		return response{}, err
	}
	if err := s.mayRegister(peer.Token); err != nil {
		return response{}, err
	}
	p.RemoteAddress = s.remote
	s.info = p
	s.sendsBye = peer.Farewell
	s.token = peer.Token
	s.fallsBack = peer.FallsBack
	s.cancelledAbsence = s.absent.recordIdentify(p)
	s.sessions.probePredecessors(p)
	s.logger.Info(fmt.Sprintf("CLIENT(%s): IDENTIFY Address:%s TCP:%d HTTP:%d Version:%s",
		s.remote, p.BroadcastAddress, p.TcpPort, p.HttpPort, p.Version))

	s.id = s.reg.NewSession()
	s.identified = true
	s.acceptsPending = peer.AcceptsPending
	if o := s.sessions.Overlay(); o != nil {
		s.tracked = o.Track(s.id, p, func() { s.conn.Close() })
	}
	s.lastUpdate.Store(time.Now().UnixNano())
	// Add the session before it can be committed, so that endStrays never mistakes it for a
	// session without a connection.
	resp := s.open(s.sessions.add(s))
	resp.text = s.identifyResponse
	resp.identify = true
	s.silentAfter = liveness.MissedPings
	if peer.FrequentPings {
		s.silentAfter = liveness.MissedFrequentPings
		resp.text = fmt.Appendf(nil, `%s,"frequent_pings":true}`, resp.text[:len(resp.text)-1])
	}
	return resp, nil
}

// register handles "REGISTER TOPIC [CHANNEL]". It proposes the registration, unless the session certainly
// has it already. The fence keeps a late commit from undoing a deletion; see fences.go.
func (s *session) register(args []string) (response, error) {
	topic, channel, err := s.parseNames("REGISTER", args)
	if err != nil {
		return response{}, err
	}
	changes := func(v *fsm.View) bool { return !v.Holds(s.id, topic, channel) }
	done, err := s.unchanged(changes)
	if err != nil {
		return response{}, err
	}
	if done {
		return response{text: okText}, nil
	}
	s.registered = true
	s.logChange("REGISTER", topic, channel)
	resp := s.propose(s.fenced(fsm.Register(s.id.Serial, topic, channel)))
	resp.text = okText
	resp.counted = true
	return resp, nil
}

// unregister handles "UNREGISTER TOPIC [CHANNEL]". It proposes the removal, unless that certainly changes
// nothing. The removal also applies to the nsqd's other sessions, because a failed member never receives
// the command.
func (s *session) unregister(args []string) (response, error) {
	topic, channel, err := s.parseNames("UNREGISTER", args)
	if err != nil {
		return response{}, err
	}
	// The command can change the registry even if this session lacks the name.
	changes := func(v *fsm.View) bool {
		own := v.Session(s.id)
		// Until the replay is complete, the nsqd's orphaned sessions may hold the name.
		replaying := own != nil && !own.Replayed
		// A name that another session has withdrawn is only set aside. A later PING would restore it.
		hasSetAside := own != nil && own.Aside > 0
		return replaying || hasSetAside || v.Holds(s.id, topic, channel)
	}
	done, err := s.unchanged(changes)
	if err != nil {
		return response{}, err
	}
	if done {
		return response{text: okText}, nil
	}
	s.logChange("UNREGISTER", topic, channel)
	resp := s.propose(fsm.Withdraw(s.id.Serial, topic, channel))
	resp.text = okText
	resp.counted = true
	return resp, nil
}

// parseNames validates and returns the arguments of REGISTER or UNREGISTER.
func (s *session) parseNames(command string, args []string) (topic, channel string, err error) {
	if !s.identified {
		return "", "", &wire.Error{Code: "E_INVALID", Text: "client must IDENTIFY"}
	}
	if len(args) == 0 {
		return "", "", &wire.Error{Code: "E_INVALID", Text: command + " insufficient number of params"}
	}
	topic = args[0]
	if len(args) > 1 {
		channel = args[1]
	}
	if !wire.ValidTopic(topic) {
		return "", "", &wire.Error{Code: "E_BAD_TOPIC", Text: fmt.Sprintf("%s topic name '%s' is not valid", command, topic)}
	}
	if channel != "" && !wire.ValidChannel(channel) {
		return "", "", &wire.Error{Code: "E_BAD_CHANNEL", Text: fmt.Sprintf("%s channel name '%s' is not valid", command, channel)}
	}
	return topic, channel, nil
}

func (s *session) logChange(command, topic, channel string) {
	if !s.logger.IsInfo() {
		return
	}
	category := "topic"
	if channel != "" {
		category = "channel"
	}
	s.logger.Info("DB: client(" + s.remote + ") " + command + " category:" + category + " key:" + topic + " subkey:" + channel)
}

// identifiedAt starts the timers for missed PINGs.
func (s *session) identifiedAt(now time.Time) {
	s.lastUpdate.Store(now.UnixNano())
	s.restartPingTimers(now)
}

func (s *session) restartPingTimers(now time.Time) {
	s.inactiveAt = now.Add(s.inactive)
	s.missedAt = now.Add(liveness.MissedPings)
}

// handlePing handles a PING of an identified nsqd, after all earlier commands have been answered. state is the state
// that the nsqd has sent with the PING, such as "draining", or "". After an error, the connection must close.
//
// A PING proves that the nsqd is alive and has sent all its changes. handlePing compares the registry with that
// knowledge and corrects the differences, so it usually submits nothing. It does not wait for the commits, because
// the next PING finds and repeats a correction that was lost.
func (s *session) handlePing(now time.Time, state string) error {
	last := time.Unix(0, s.lastUpdate.Swap(now.UnixNano()))
	if s.logger.IsDebug() {
		s.logger.Debug(fmt.Sprintf("CLIENT(%s): pinged (last ping %s)", s.remote, now.Sub(last)))
	}
	s.restartPingTimers(now)

	if s.droppedFromRegistry() {
		return errSessionEnded // the nsqd sends its registrations again only on a new connection
	}

	v := s.reg.View()
	s.endReplacedSessions(v)

	// SetActive lists a session again that was hidden for its silence. A proposed deactivation counts too, because v
	// may not show it yet.
	own := v.Session(s.id) // nil if v lacks the session
	hidden := s.deactivation != nil || (own != nil && own.Inactive)
	// SetActive also restores the registrations that were set aside. stillSetAside requires that they were set aside
	// at the previous PING too, so that the nsqd has had time to unregister them.
	if hidden || s.stillSetAside(own) {
		s.deactivation = nil
		s.setActive(true)
	}

	// The nsqd's other sessions are recorded for the case that this connection falls silent. If they end during that
	// silence, the nsqd has exited instead of being frozen.
	s.siblings.reset(v, s.info)
	p := v.Producer(fsm.ProducerID(s.info)) // nil if v has no session of the nsqd
	if p != nil {
		s.hasOtherSessions.Store(len(p.Sessions()) > 1)
	}

	// s.state is the state that this session proposed last. A new state is proposed even if v already shows it, because
	// v may lack that last proposal.
	stateChanged := state != s.state
	registryDiffers := p != nil && p.State != state // for example, because the last SetState was lost
	if stateChanged || registryDiffers {
		s.state = state
		s.background(fsm.SetState(s.id.Serial, state))
	}
	return nil
}

// endReplacedSessions ends the nsqd's earlier sessions, which this session replaces. The caller has received a PING, so
// the replay is complete and this session has all registrations of the nsqd. v is the current view.
func (s *session) endReplacedSessions(v *fsm.View) {
	// FinishReplay ends the nsqd's orphaned sessions. It is proposed at the first PING, and again after a failure.
	replayUnrecorded := s.replayed == nil || s.replayed.Failed()
	// A session can also become orphaned after FinishReplay. v.Outdated reports that an orphaned session lists a topic
	// that the nsqd has deleted. FinishReplay is then repeated, unless the previous FinishReplay is still in flight and
	// may yet end the orphaned session.
	if replayUnrecorded || (s.replayed.Settled() && v.Outdated(s.id)) {
		s.replayed = s.background(s.fenced(fsm.FinishReplay(s.id.Serial)))
		// If this member closed an earlier connection of the nsqd, it has kept that session listed until now.
		for _, replaced := range s.sessions.interrupted.release(fsm.ProducerID(s.info)) {
			replaced.commitEnd()
		}
	}
}

// stateOf returns the state that an nsqd sends as the argument of PING, or "" if it is missing or
// invalid. Upstream nsqd sends none.
func stateOf(args []string) string {
	if len(args) == 0 || len(args[0]) > fsm.MaxState || strings.ContainsFunc(args[0], func(r rune) bool { return r < 'a' || r > 'z' }) {
		return ""
	}
	return args[0]
}

// messagesOf returns the message count that an nsqd sends as the second argument of PING, or 0 if it is
// missing or invalid.
func messagesOf(args []string) int64 {
	if len(args) < 2 {
		return 0
	}
	n, err := strconv.ParseInt(args[1], 10, 64)
	if err != nil {
		return 0
	}
	return max(n, 0)
}

// stillSetAside records whether the session has registrations set aside, and reports whether it also had
// some at the previous call. If the nsqd no longer had them, it would have withdrawn them between the two PINGs.
func (s *session) stillSetAside(own *fsm.Session) bool {
	before := s.hadSetAside
	s.hadSetAside = own != nil && own.Aside > 0
	return before && s.hadSetAside
}

// droppedFromRegistry reports whether the registry has dropped the session. The local registry may
// lag, so a missing session is confirmed with a linearizable read. A session that the overlay is going
// to open does not count as dropped.
func (s *session) droppedFromRegistry() bool {
	if s.reg.View().Session(s.id) != nil || s.deferring() || s.restorable() {
		return false
	}
	ctx, cancel := context.WithTimeout(s.ctx, replica.RegisterTimeout)
	defer cancel()
	v, err := s.reg.Consistent(ctx)
	return err == nil && v.Session(s.id) == nil
}

// markInactive marks the session inactive after --inactive-producer-timeout without a PING. Until
// that is committed, it is called again every setActiveRetry.
func (s *session) markInactive() {
	if s.deactivation == nil || s.deactivation.Failed() {
		s.deactivation = s.setActive(false)
	}
	s.inactiveAt = time.Time{}
	if !s.deactivation.Settled() || s.deactivation.Failed() {
		s.inactiveAt = time.Now().Add(setActiveRetry)
	}
}

func (s *session) setActive(active bool) *replica.Proposal {
	return s.background(fsm.SetActive(s.id.Serial, active))
}

// badBody converts an error of wire.ReadBody to IDENTIFY's protocol error. Where upstream
// nsqlookupd has no error (it panics or allocates gigabytes), the text is upstream nsqd's.
func badBody(err error) error {
	var size *wire.SizeError
	text := "IDENTIFY failed to read body"
	switch {
	case errors.As(err, &size) && size.Size == 0:
		text = "IDENTIFY failed to decode JSON body"
	case errors.As(err, &size) && size.Size < 0:
		text = fmt.Sprintf("IDENTIFY invalid body size %d", size.Size)
	case errors.As(err, &size):
		text = fmt.Sprintf("IDENTIFY body too big %d > %d", size.Size, size.Max)
	case errors.Is(err, wire.ErrReadSize):
		text = "IDENTIFY failed to read body size"
	}
	return fmt.Errorf("%w - %w", &wire.Error{Code: "E_BAD_BODY", Text: text}, err)
}

// decodeProducer parses and validates the body of IDENTIFY. The result is safe to store in the
// log: strings are bounded, valid UTF-8 without control characters, and ports are in range.
func decodeProducer(body []byte) (p *fsmpb.Producer, peer wire.Identity, err error) {
	// As in upstream NSQ, invalid UTF-8 is replaced with U+FFFD.
	if err := json.Unmarshal(body, &peer); err != nil {
		return nil, peer, fmt.Errorf("%w - %w", &wire.Error{Code: "E_BAD_BODY", Text: "IDENTIFY failed to decode JSON body"}, err)
	}
	hasAddress := peer.BroadcastAddress != "" && peer.TCPPort != 0 && peer.HTTPPort != 0
	if !hasAddress || peer.Version == "" { // the fields that upstream nsqlookupd requires
		return nil, peer, &wire.Error{Code: "E_BAD_BODY", Text: "IDENTIFY missing fields"}
	}

	// The remaining checks protect the registry: every member stores these values, and lookups return most of them.
	for _, field := range []struct{ name, value string }{
		{"broadcast_address", peer.BroadcastAddress},
		{"hostname", peer.Hostname},
		{"version", peer.Version},
		{"topology_zone", peer.TopologyZone},
		{"topology_region", peer.TopologyRegion},
		{"instance", peer.Instance},
		{"failure_domain", peer.FailureDomain},
	} {
		if len(field.value) > presence.MaxField || strings.ContainsFunc(field.value, unicode.IsControl) {
			return nil, peer, &wire.Error{Code: "E_BAD_BODY", Text: "IDENTIFY invalid " + field.name}
		}
	}
	if peer.ID != "" && !replicaset.ValidID(peer.ID) { // upstream nsqd sends no data directory ID
		return nil, peer, &wire.Error{Code: "E_BAD_BODY", Text: "IDENTIFY invalid data_id"}
	}
	if peer.TCPPort < 0 || peer.TCPPort > math.MaxUint16 {
		return nil, peer, &wire.Error{Code: "E_BAD_BODY", Text: "IDENTIFY invalid tcp_port"}
	}
	if peer.HTTPPort < 0 || peer.HTTPPort > math.MaxUint16 {
		return nil, peer, &wire.Error{Code: "E_BAD_BODY", Text: "IDENTIFY invalid http_port"}
	}

	return &fsmpb.Producer{
		BroadcastAddress: peer.BroadcastAddress,
		TcpPort:          uint32(peer.TCPPort),
		HttpPort:         uint32(peer.HTTPPort),
		Hostname:         peer.Hostname,
		Version:          peer.Version,
		TopologyZone:     peer.TopologyZone,
		TopologyRegion:   peer.TopologyRegion,
		Instance:         peer.Instance,
		DataId:           peer.ID,
		FailureDomain:    peer.FailureDomain,
	}, peer, nil
}

// mayRegister returns E_UNAUTHORIZED unless token or the connection's certificate has the nsqd
// role.
func (s *session) mayRegister(token string) error {
	if err := s.rules.CheckNSQD(s.conn, token); err != nil {
		return &wire.Error{Code: "E_UNAUTHORIZED", Text: err.Error()}
	}
	return nil
}
