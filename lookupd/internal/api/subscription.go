package api

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
)

const (
	// maxFollowed bounds the topics of one subscription.
	maxFollowed = 1 << 20
	// pushInterval is the least time between two checks of one subscription for changes. It
	// keeps the cost of a subscriber independent of the commit rate.
	pushInterval = 20 * time.Millisecond
	// confirmTimeout bounds the wait for a consistent read before a request is answered from
	// the local state. A new topic's messages are held meanwhile.
	confirmTimeout = 250 * time.Millisecond
	// subscriberTimeout is how long a subscriber may stay silent.
	subscriberTimeout = 3 * wire.SubscriptionHeartbeat
	// readyPoll is how often a subscription to a starting member checks whether it is ready.
	readyPoll = 50 * time.Millisecond
)

// errBecameReady ends a subscription to a starting member. The nsqd then subscribes again.
var errBecameReady = errors.New("the member has become ready")

var errUpgradeRequired = &httpapi.Error{
	Status: http.StatusUpgradeRequired, Text: "UPGRADE_REQUIRED", Header: http.Header{"Upgrade": {wire.SubscriptionProtocol}},
}

// subscribe serves wire.SubscriptionPath until the connection ends or the member stops.
//
// A member that is still starting serves its stored state, because a new topic would otherwise
// start without the channels on this member's disk. It sets X-Nsq-Starting in the response, and
// ends the subscription when it becomes ready.
func (s *Server) subscribe(w http.ResponseWriter, r *http.Request) error {
	if r.Method != http.MethodGet || r.ContentLength != 0 || !strings.EqualFold(r.Header.Get("Upgrade"), wire.SubscriptionProtocol) {
		return errUpgradeRequired
	}
	if !s.subscribers.TryRLock() {
		return errNodeNotReady
	}
	defer s.subscribers.RUnlock()
	sub := &subscriber{api: s, request: r, sent: make(map[string]uint64), seed: maphash.MakeSeed()}
	_, err := s.reg.Readable(r.Context())
	sub.starting = err != nil
	if err := sub.load(r.Context()); errors.Is(err, errBecameReady) {
		return errNodeNotReady
	} else if err != nil {
		return err
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return fmt.Errorf("upgrade connection: %w", err)
	}
	sub.out = buffered.Writer
	err = sub.serve(conn, buffered.Reader)
	s.logger.Debug("subscription closed", "remote", r.RemoteAddr, "err", err)
	return nil
}

// AwaitSubscribers returns when the member is stopping and all subscriptions have ended.
// http.Server.Shutdown does not wait for upgraded connections.
func (s *Server) AwaitSubscribers() {
	<-s.stopping.Done()
	s.subscribers.Lock() // never released, so that no subscription starts later
}

// A subscriber is the connection over which one nsqd follows its topics and the policies.
type subscriber struct {
	api     *Server
	request *http.Request
	out     *bufio.Writer
	seed    maphash.Seed
	sent    map[string]uint64 // by followed topic: hash of the settings last sent

	// A channel is abandoned when the last nsqd that had it has deleted it. The other nsqds may remove their copies
	// only when the abandonment is final, which takes some time.
	abandonments abandonments

	starting bool // the member was not ready when the subscription began

	protection wire.Protection // the registry's access control, as last sent; "": not sent yet
	reloaded   <-chan struct{} // closed by the next reload of --auth-file

	wantsPolicies     bool
	policiesConfirmed bool           // they were sent as consistent
	policies          *wire.Policies // last sent; nil: none

	committed, merged       *fsm.View       // merged includes pending registrations
	changed, overlayChanged <-chan struct{} // closed when the views are outdated
}

// serve completes the upgrade, runs the subscription and closes conn. It returns why it ended.
func (s *subscriber) serve(conn net.Conn, in io.Reader) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	defer conn.Close()
	defer context.AfterFunc(s.api.stopping, func() { conn.Close() })()
	ctx, cancel := context.WithCancelCause(s.api.stopping)
	defer cancel(nil)

	requests := make(chan wire.SubscriptionRequest)
	conn.SetReadDeadline(time.Now().Add(subscriberTimeout))
	conn.SetWriteDeadline(time.Now().Add(subscriberTimeout)) // httpapi.Listener extends it
	reader.Go(func() {
		cancel(wire.ReadJSONLines(in, wire.MaxSubscriptionRequest, func(r wire.SubscriptionRequest) error {
			select {
			case requests <- r:
				return conn.SetReadDeadline(time.Now().Add(subscriberTimeout))
			case <-ctx.Done():
				return ctx.Err()
			}
		}))
	})
	fmt.Fprintf(s.out, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n", wire.SubscriptionProtocol)
	if s.starting {
		s.out.WriteString("X-Nsq-Starting: true\r\n")
	}
	s.out.WriteString("\r\n")
	err := s.run(ctx, requests)
	s.write(wire.SubscriptionEvent{Error: err.Error()})
	s.out.Flush() // the connection closes next
	return err
}

// run answers the nsqd's requests until the subscription ends, and returns the reason, which is never nil. After each
// change of the registry or the overlay, it pushes: it sends the changed settings of the followed topics, and the
// changed policies. Only the goroutine of run writes events, so the nsqd receives them in the order of the states
// that they describe.
func (s *subscriber) run(ctx context.Context, requests <-chan wire.SubscriptionRequest) (err error) {
	var resting <-chan time.Time // fires pushInterval after a push; nil at other times
	var recheck <-chan time.Time // nil unless the member is starting
	if s.starting {
		recheck = time.Tick(readyPoll)
	}
	s.reloaded = s.api.rules.NextReload()

	for err == nil {
		if err := s.out.Flush(); err != nil {
			return err
		}

		// Changes are ignored for pushInterval after a push, so that one push covers a burst of them. They are also
		// ignored while the nsqd follows nothing. No change is lost: a change closes s.changed or s.overlayChanged, and
		// only the next push replaces the closed Go channel.
		changed, overlayChanged := s.changed, s.overlayChanged
		followsNothing := len(s.sent) == 0 && !s.wantsPolicies
		if resting != nil || followsNothing {
			changed, overlayChanged = nil, nil
		}

		select {
		case r := <-requests:
			err = s.answer(ctx, r)
		case <-changed:
			err = s.push(ctx, false)
			resting = time.After(pushInterval)
		case <-overlayChanged:
			err = s.push(ctx, false)
			resting = time.After(pushInterval)
		case <-s.reloaded:
			// The new --auth-file may refuse this client. It may also change what anonymous clients can do
			// (s.protection), which the nsqd must learn.
			err = s.restate(ctx)
		case <-s.abandonments.due: // no log entry marks the time at which an abandoned channel may be removed
			err = s.reviewAbandonments(ctx)
		case <-recheck:
			// A starting member serves its stored state, and has told the nsqd so. When the member becomes ready, the
			// subscription ends, so that the nsqd subscribes again.
			err = s.checkReadiness(ctx)
		case <-resting:
			resting = nil
		case <-ctx.Done(): // the member is stopping, or the connection has failed
			err = context.Cause(ctx)
		}
	}
	return err
}

// restate sends the protection if a reload has changed it. Pending changes go first, so that the nsqd
// does not start to trust outdated settings.
func (s *subscriber) restate(ctx context.Context) error {
	s.reloaded = s.api.rules.NextReload()
	if err := s.push(ctx, false); err != nil {
		return err
	}
	if s.protection != "" && s.protection != s.api.rules.Protection() {
		s.write(wire.SubscriptionEvent{})
	}
	return nil
}

// checkReadiness returns an error unless the member is as ready as s.starting announces.
func (s *subscriber) checkReadiness(ctx context.Context) error {
	switch stored, err := s.api.reg.Readable(ctx); {
	case err == nil && s.starting:
		return errBecameReady
	case err != nil && (stored == nil || !s.starting):
		return errNodeNotReady
	}
	return nil
}

// load takes the current views.
func (s *subscriber) load(ctx context.Context) error {
	if err := s.checkReadiness(ctx); err != nil {
		return err
	}
	s.overlayChanged = s.api.overlayChanged()
	state := s.api.stateFor(&query{merged: true})
	s.committed, s.merged = state.Committed, state.View
	s.changed = s.api.reg.Changed(s.committed)
	return nil
}

// push sends the policies and the followed topics, if they have changed. consistent is the result of a
// confirm that has just returned.
func (s *subscriber) push(ctx context.Context, consistent bool) error {
	if err := s.api.rules.Admit(s.request); err != nil { // --auth-file may have been reloaded
		return err
	}
	committed, merged := s.committed, s.merged
	if err := s.load(ctx); err != nil {
		return err
	}
	s.sendPolicies(consistent) // first, so that they apply before a new topic starts
	topics, ok := s.committed.SettingsChanged(committed)
	pending, pendingOK := s.merged.SettingsChanged(merged)
	topics = append(topics, pending...)
	if !ok || !pendingOK {
		topics = slices.Collect(maps.Keys(s.sent))
	}
	topics = slices.DeleteFunc(topics, func(topic string) bool {
		_, followed := s.sent[topic]
		return !followed
	})
	slices.Sort(topics)
	for _, topic := range slices.Compact(topics) {
		s.send(topic, wire.SubscriptionEvent{})
	}
	return nil
}

// answer handles one request of the nsqd. It updates the followed topics, sends the settings of each added topic, and
// then sends an acknowledgement. A request that changes nothing is a heartbeat. An error ends the subscription.
func (s *subscriber) answer(ctx context.Context, r wire.SubscriptionRequest) error {
	for _, topic := range slices.Concat(r.Remove, r.Add) {
		if !wire.ValidTopic(topic) {
			return fmt.Errorf("topic name %.80q is not valid", topic)
		}
		// A removed topic is no longer followed. An added topic is deleted too, so that s.send repeats its settings
		// even if the nsqd follows it already.
		delete(s.sent, topic)
	}
	for _, topic := range r.Remove {
		delete(s.abandonments.topics, topic) // abandoned channels are tracked only for followed topics
	}
	if len(s.sent)+len(r.Add) > maxFollowed {
		return fmt.Errorf("a subscription may follow at most %d topics", maxFollowed)
	}
	s.wantsPolicies = s.wantsPolicies || r.Policies // one request suffices for the whole subscription

	// The nsqd starts an added topic with the settings in this response, so those settings should include every
	// committed change. s.confirm makes the consistent read that ensures this. The policies need such a read too, until
	// they have been sent once as consistent. If the member is starting or the read fails, the events have the local
	// state, and their field Consistent is false.
	needsConfirmation := len(r.Add) > 0 || (s.wantsPolicies && !s.policiesConfirmed)
	consistent := needsConfirmation && !s.starting && s.confirm(ctx)

	// s.push loads the current views and sends the policies. It comes first, because the policies must apply before an
	// added topic starts.
	if err := s.push(ctx, consistent); err != nil {
		return err
	}
	for _, topic := range r.Add {
		s.send(topic, wire.SubscriptionEvent{Requested: true, Consistent: consistent})
	}
	s.write(wire.SubscriptionEvent{Ack: true})
	return nil
}

// confirm reports whether the local state includes everything committed before the call.
func (s *subscriber) confirm(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	return s.api.reg.Freshness().LeaderKnown && s.api.awaitConsistent(ctx) == nil
}

// send writes e with the settings of topic, unless the subscriber has them already.
func (s *subscriber) send(topic string, e wire.SubscriptionEvent) {
	e.Topic = topicSettings(s.committed, s.merged, topic)
	s.abandonments.mark(s.committed, e.Topic)
	markRevived(s.merged, e.Topic)
	e.Awaited = e.Requested && s.api.consumers.Awaited(e.Topic)
	encoded, _ := json.Marshal(e.Topic) // plain data
	sum := maphash.Bytes(s.seed, encoded)
	if last, ok := s.sent[topic]; !ok || last != sum {
		s.sent[topic] = sum
		s.write(e)
	}
}

// sendPolicies writes the policies if the subscriber wants them, and either lacks this revision or
// has never received them as consistent.
func (s *subscriber) sendPolicies(consistent bool) {
	if !s.wantsPolicies {
		return
	}
	if !s.api.describesPolicies(s.policies, s.committed) || (consistent && !s.policiesConfirmed) {
		s.policies = s.api.encodedPolicies(s.committed)
		s.policiesConfirmed = s.policiesConfirmed || consistent
		s.write(wire.SubscriptionEvent{Policies: s.policies, Consistent: consistent})
	}
}

// write buffers e. The next Flush reports a failure.
func (s *subscriber) write(e wire.SubscriptionEvent) {
	s.protection = s.api.rules.Protection()
	e.Cluster = s.api.member.ClusterID()
	e.Index = s.committed.Index()
	e.Protection = s.protection
	json.NewEncoder(s.out).Encode(e) // the next Flush returns a write error
}

// topicSettings returns the committed settings of a topic, plus its pending channels.
func topicSettings(committed, merged *fsm.View, name string) *wire.TopicSettings {
	has := func(sorted []string, name string) bool {
		_, found := slices.BinarySearch(sorted, name)
		return found
	}

	paused := committed.Paused(name)
	settings := &wire.TopicSettings{Name: name, Paused: has(paused, "")}
	var channels []string
	if topic := committed.TopicOrDormant(name); topic != nil {
		settings.Exists = committed.Topic(name) != nil
		channels = topic.Channels()
		for _, c := range channels {
			if wire.Ephemeral(c) {
				continue
			}
			channel := wire.ChannelSettings{Name: c, Paused: has(paused, c), Declared: topic.Declared(c)}
			if committed.Abandoned(name, c) {
				// An uncommitted registration may have ended the abandonment.
				channel.Abandoned = merged.Abandoned(name, c)
				channel.Pending = !channel.Abandoned
			}
			settings.Channels = append(settings.Channels, channel)
		}
	}

	if topic := merged.TopicOrDormant(name); topic != nil {
		for _, c := range topic.Channels() {
			if !wire.Ephemeral(c) && !has(channels, c) {
				settings.Channels = append(settings.Channels, wire.ChannelSettings{Name: c, Pending: true})
			}
		}
	}
	return settings
}
