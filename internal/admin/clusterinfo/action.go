package clusterinfo

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
)

// memberTimeout is the timeout for membership changes. It is long because a new member must catch up
// first.
const memberTimeout = 30 * time.Second

// A Result is the outcome of an action on one daemon.
type Result struct {
	Address string
	Kind    string // "nsqlookupd", "nsqd" or KindReplica
	Err     error  // nil on success, which includes deleting something that does not exist
	Took    time.Duration
	Caveat  string // a sentence about what remains undone although the action succeeded; may be empty
}

// ResultCaveats returns the distinct caveats of results.
func ResultCaveats(results []Result) (caveats []string) {
	for _, r := range results {
		if r.Caveat != "" && !slices.Contains(caveats, r.Caveat) {
			caveats = append(caveats, r.Caveat)
		}
	}
	return caveats
}

// Unknown reports whether the action may have taken effect, or may still do so, despite the error. See
// ErrUnknownOutcome.
func (r *Result) Unknown() bool { return errors.Is(r.Err, ErrUnknownOutcome) }

// Targets are the daemons that an action is sent to.
type Targets struct {
	Lookupds []string // a cluster member replicates the change; sending it to every member is harmless
	NSQDs    []string // HTTP addresses
	Holders  []string // see CopyHolders; only a deletion or emptying is sent to them
}

// each runs an action on all nsqlookupds concurrently, and then on all nsqds concurrently. A failure
// does not stop the other requests, except that the nsqds are skipped if an nsqlookupd denies the
// action.
func (t Targets) each(lookupd, nsqd func(address string) error) []Result {
	results := onEach("nsqlookupd", t.Lookupds, lookupd)
	return append(results, t.onNSQDs(results, nsqd)...)
}

// onNSQDs runs do on the nsqds, unless an nsqlookupd's result in asked denies the action. An nsqd
// without --auth-file would accept the action from any client.
func (t Targets) onNSQDs(asked []Result, do func(address string) error) []Result {
	if i := slices.IndexFunc(asked, denied); i >= 0 {
		err := fmt.Errorf("skipped because nsqlookupd %s denied the action", asked[i].Address)
		do = func(string) error { return err }
	}
	return onEach("nsqd", t.NSQDs, do)
}

// denied reports whether r is an authentication or authorization failure (401 or 403).
func denied(r Result) bool {
	e, answered := errors.AsType[*StatusError](r.Err)
	return answered && (e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden)
}

func onEach(kind string, addresses []string, do func(address string) error) []Result {
	results := make([]Result, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() {
			start := time.Now()
			err := do(address)
			results[i] = Result{Address: address, Kind: kind, Err: err, Took: time.Since(start)}
		})
	}
	wg.Wait()
	return results
}

// An object is the topic or channel that an action applies to.
type object struct {
	topic   string
	channel string // "": the topic itself
}

// check validates the names. Invalid names must never be sent to a daemon: upstream nsqlookupd treats
// * as all topics.
func (o object) check() error {
	if !wire.ValidTopic(o.topic) {
		return fmt.Errorf("%q is not a valid topic name", o.topic)
	}
	if o.channel != "" && !wire.ValidChannel(o.channel) {
		return fmt.Errorf("%q is not a valid channel name", o.channel)
	}
	return nil
}

// path returns the path of a verb: /topic/pause or /channel/pause.
func (o object) path(verb string) string {
	if o.channel != "" {
		return "/channel/" + verb
	}
	return "/topic/" + verb
}

// change applies verb to o on the daemon at address.
func (c *Client) change(ctx context.Context, address string, o object, verb string) error {
	if err := o.check(); err != nil {
		return err
	}
	query := url.Values{"topic": {o.topic}}
	if o.channel != "" {
		query.Set("channel", o.channel)
	}
	return c.do(ctx, address, &request{method: http.MethodPost, path: o.path(verb), query: query, again: true})
}

// delete deletes o on the daemon at address. It succeeds if o does not exist.
func (c *Client) delete(ctx context.Context, address string, o object) error {
	return ignoreMissing(c.change(ctx, address, o, "delete"))
}

// ignoreMissing returns err, unless it reports that the topic or channel does not exist.
func ignoreMissing(err error) error {
	e, ok := errors.AsType[*StatusError](err)
	if ok && (e.is(http.StatusNotFound, "TOPIC_NOT_FOUND") || e.is(http.StatusNotFound, "CHANNEL_NOT_FOUND")) {
		return nil
	}
	return err
}

// CreateTopic creates topic on all nsqlookupds and nsqds in t.
//
// Each action returns one Result per daemon, in the order of the targets, nsqlookupds first. An
// invalid name is not sent and yields an error for every daemon. If an nsqlookupd returns 401 or 403,
// the action is not sent to any nsqd, and each nsqd's Result has an error.
func (c *Client) CreateTopic(ctx context.Context, t Targets, topic string) []Result {
	create := func(address string) error { return c.change(ctx, address, object{topic: topic}, "create") }
	return t.each(create, create)
}

// CreateChannel creates topic and channel.
func (c *Client) CreateChannel(ctx context.Context, t Targets, topic, channel string) []Result {
	if channel == "" {
		err := errors.New("a channel name is required")
		return t.each(func(string) error { return err }, func(string) error { return err })
	}
	create := func(address string) error { return c.change(ctx, address, object{topic, channel}, "create") }
	return t.each(create, func(address string) error {
		// Unlike nsqlookupd, nsqd does not create a channel's topic implicitly.
		if err := (object{topic, channel}).check(); err != nil {
			return err
		}
		if err := c.change(ctx, address, object{topic: topic}, "create"); err != nil {
			return err
		}
		return create(address)
	})
}

// DeleteTopic deletes topic and its channels. The copies on t.Holders come first, so that no failover
// restores the topic afterwards. The nsqlookupds are next, so that an nsqd that was not reached cannot
// restore it from the registry.
func (c *Client) DeleteTopic(ctx context.Context, t Targets, topic string) []Result {
	return c.deleteEverywhere(ctx, t, object{topic: topic})
}

func (c *Client) deleteEverywhere(ctx context.Context, t Targets, o object) []Result {
	var copies []Result
	if len(t.Holders) > 0 && o.check() == nil && len(c.denials(ctx, t.Lookupds)) == 0 {
		copies = c.discardCopies(ctx, t, Discard{Topic: o.topic, Channel: o.channel})
	}
	remove := func(address string) error { return c.delete(ctx, address, o) }
	return append(t.each(remove, remove), copies...)
}

// DeleteChannel deletes one channel, in the same order as DeleteTopic.
func (c *Client) DeleteChannel(ctx context.Context, t Targets, topic, channel string) []Result {
	if channel == "" { // an empty name would delete the topic
		refuse := func(string) error { return errors.New("a channel name is required") }
		return t.each(refuse, refuse)
	}
	return c.deleteEverywhere(ctx, t, object{topic, channel})
}

// Pause pauses a topic, or one of its channels if channel is not empty. With paused false, it unpauses
// it. The nsqlookupds record the pause for nsqds that create the topic later. They have a Result only
// if they fail to record it, or if t has no nsqds.
func (c *Client) Pause(ctx context.Context, t Targets, topic, channel string, paused bool) []Result {
	verb := "unpause"
	if paused {
		verb = "pause"
	}
	change := func(address string) error { return c.change(ctx, address, object{topic, channel}, verb) }
	noted := onEach("nsqlookupd", t.Lookupds, change)
	results := t.onNSQDs(noted, change)
	if len(results) == 0 {
		if done := slices.DeleteFunc(slices.Clone(noted), func(r Result) bool { return r.Err != nil }); len(done) > 0 {
			return done
		}
	}
	recorded := slices.ContainsFunc(noted, func(r Result) bool { return r.Err == nil })
	if i := slices.IndexFunc(noted, func(r Result) bool { return DeniedHost(r.Err) }); i >= 0 && !recorded {
		if len(results) == 0 {
			return noted[i : i+1]
		}
		// As with upstream NSQ, the action has succeeded if the nsqds accept it.
		e, _ := errors.AsType[*StatusError](noted[i].Err)
		results[0].Caveat = "The registry has not recorded the " + verb + ", so it does not apply to an nsqd that creates the queue later: " +
			e.reason() + "."
	}
	return append(pauseFailure(noted), results...)
}

// pauseFailure returns the nsqlookupd failure to report for a pause: the first denial, or else the first
// refusal if no nsqlookupd recorded the pause. A 404 is not a failure, because upstream nsqlookupd has
// no such endpoint. Neither is an unreachable nsqlookupd, because no nsqd learns of topics from it.
func pauseFailure(noted []Result) (refused []Result) {
	if i := slices.IndexFunc(noted, denied); i >= 0 {
		return noted[i : i+1]
	}
	for _, r := range noted {
		e, answered := errors.AsType[*StatusError](r.Err)
		switch {
		case r.Err == nil, answered && e.Status == http.StatusNotFound:
			return nil
		case len(refused) == 0 && (answered || r.Unknown()):
			refused = append(refused, r)
		}
	}
	return refused
}

// Empty discards the messages of a channel or, if channel is empty, the topic's messages that have not
// been copied to a channel. It changes the copies on t.Holders and then the nsqds. The nsqlookupds are
// asked for authorization, and have a Result only if they deny the action.
func (c *Client) Empty(ctx context.Context, t Targets, topic, channel string) []Result {
	o := object{topic, channel}
	var asked, copies []Result
	if o.check() == nil {
		asked = c.denials(ctx, t.Lookupds)
		if len(asked) == 0 {
			copies = c.discardCopies(ctx, t, Discard{Topic: topic, Channel: channel, Empty: true})
		}
	}
	return slices.Concat(asked, t.onNSQDs(asked, func(address string) error { return c.change(ctx, address, o, "empty") }), copies)
}

// denials returns the Results of the nsqlookupds that do not let the client change topics.
func (c *Client) denials(ctx context.Context, lookupds []string) []Result {
	asked := onEach("nsqlookupd", lookupds, func(address string) error { return c.mayChange(ctx, address) })
	return slices.DeleteFunc(asked, func(r Result) bool { return !denied(r) })
}

// mayChange checks whether the client may change topics, by sending /topic/create without a name. An
// unauthorized client gets 401 or 403; an authorized one gets an error about the missing name.
func (c *Client) mayChange(ctx context.Context, lookupd string) error {
	return c.do(ctx, lookupd, &request{method: http.MethodPost, path: "/topic/create", again: true})
}

// Tombstone hides the producer node (its HTTP address) of topic from consumers for the
// nsqlookupds' --tombstone-lifetime, and deletes the topic on that nsqd.
func (c *Client) Tombstone(ctx context.Context, lookupds []string, node, topic string) []Result {
	return c.tombstone(ctx, lookupds, node, topic, func(address string) error { return c.delete(ctx, address, object{topic: topic}) })
}

// ErrTopicNotEmpty is wrapped by the error of TombstoneIfEmpty.
var ErrTopicNotEmpty = errors.New("a tombstone deletes the topic on the nsqd")

// TombstoneIfEmpty is like Tombstone, but changes nothing and returns an error if the topic has messages on
// the nsqd. If a message arrives later, the tombstone stays, and the Result of the nsqd has an error.
func (c *Client) TombstoneIfEmpty(ctx context.Context, lookupds []string, node, topic string) ([]Result, error) {
	checkEmpty := func() error {
		stats, err := c.Stats(ctx, node, StatsFilter{Topic: topic})
		if err == nil && stats.Left() > 0 {
			return fmt.Errorf("%w, where it has %s", ErrTopicNotEmpty, format.Count(stats.Left(), "message"))
		}
		return err
	}
	if err := checkEmpty(); errors.Is(err, ErrTopicNotEmpty) { // an nsqd that is down can still be hidden
		return nil, err
	}
	return c.tombstone(ctx, lookupds, node, topic, func(address string) error {
		if err := checkEmpty(); err != nil { // upstream's nsqd ignores if_empty
			return err
		}
		query := url.Values{"topic": {topic}, "if_empty": {"true"}}
		return ignoreMissing(c.do(ctx, address, &request{method: http.MethodPost, path: "/topic/delete", query: query, again: true}))
	}), nil
}

func (c *Client) tombstone(ctx context.Context, lookupds []string, node, topic string, remove func(address string) error) []Result {
	o := object{topic: topic}
	listedAs := node
	if base, err := parseAddress(node); err == nil {
		listedAs = base.Host
	}
	return Targets{Lookupds: lookupds, NSQDs: []string{node}}.each(func(address string) error {
		if err := o.check(); err != nil {
			return err
		}
		query := url.Values{"topic": {topic}, "node": {listedAs}}
		return c.do(ctx, address, &request{method: http.MethodPost, path: "/topic/tombstone", query: query, again: true})
	}, remove)
}

// Publish publishes one message to one nsqd. deferred is truncated to milliseconds. If the error wraps
// ErrUnknownOutcome, the message may have been published.
func (c *Client) Publish(ctx context.Context, nsqd, topic string, body []byte, deferred time.Duration) error {
	if err := (object{topic: topic}).check(); err != nil {
		return err
	}
	query := url.Values{"topic": {topic}}
	if deferred != 0 {
		query.Set("defer", strconv.FormatInt(deferred.Milliseconds(), 10))
	}
	return wrapDaemonError(nsqd, c.do(ctx, nsqd, &request{method: http.MethodPost, path: "/pub", query: query, body: body}))
}

// Drain starts draining an nsqd (PUT /config/drain). An upstream nsqd causes a *StatusError.
func (c *Client) Drain(ctx context.Context, nsqd string) error {
	q := &request{method: http.MethodPut, path: "/config/drain", body: []byte("true"), again: true}
	return wrapDaemonError(nsqd, c.do(ctx, nsqd, q))
}

// MayDrain returns the error with which an nsqd would deny Drain, or nil. It changes nothing: it
// sets an option that does not exist, which an nsqd rejects after it has checked access.
func (c *Client) MayDrain(ctx context.Context, nsqd string) error {
	err := c.do(ctx, nsqd, &request{method: http.MethodPut, path: "/config/none", body: []byte("none"), again: true})
	if !denied(Result{Err: err}) {
		return nil
	}
	return wrapDaemonError(nsqd, err)
}

// Advertised returns the HTTP address under which the nsqd at address registers.
func (c *Client) Advertised(ctx context.Context, nsqd string) (string, error) {
	p, err := c.infoOf(ctx, nsqd)
	if err != nil {
		return "", wrapDaemonError(nsqd, err)
	}
	return p.HTTPAddress(), nil
}

// HandOver is like Drain, but makes the nsqd's replica deliver the remaining messages.
func (c *Client) HandOver(ctx context.Context, nsqd string) error {
	q := &request{method: http.MethodPut, path: "/config/drain", body: []byte("hand-over"), again: true}
	return wrapDaemonError(nsqd, c.do(ctx, nsqd, q))
}

// TransferLeadership makes node the leader of lookupd's cluster. An empty node selects the most
// up-to-date member.
func (c *Client) TransferLeadership(ctx context.Context, lookupd, node string) error {
	query := make(url.Values)
	if node != "" {
		query.Set("to", node)
	}
	return c.member(ctx, lookupd, "/cluster/transfer", query)
}

// RemoveMember removes a member from lookupd's cluster.
func (c *Client) RemoveMember(ctx context.Context, lookupd, node string) error {
	return c.member(ctx, lookupd, "/cluster/remove", url.Values{"node": {node}})
}

// AddMember adds the node with the given Raft address to lookupd's cluster (POST /cluster/add). The
// node must be waiting to join.
func (c *Client) AddMember(ctx context.Context, lookupd, address string) error {
	return c.member(ctx, lookupd, "/cluster/add", url.Values{"address": {address}})
}

// SnapshotMember makes that nsqlookupd write a snapshot now: POST /cluster/snapshot.
func (c *Client) SnapshotMember(ctx context.Context, lookupd string) error {
	return c.member(ctx, lookupd, "/cluster/snapshot", nil)
}

// RecoverMember forces a new single-member cluster from lookupd after a permanent quorum loss (POST
// /cluster/recover). The member then restarts and is briefly unavailable.
func (c *Client) RecoverMember(ctx context.Context, lookupd string) error {
	return c.member(ctx, lookupd, "/cluster/recover", nil)
}

// member sends a POST to an endpoint that only a cluster member has.
func (c *Client) member(ctx context.Context, lookupd, path string, query url.Values) error {
	err := c.do(ctx, lookupd, &request{method: http.MethodPost, path: path, query: query, timeout: memberTimeout})
	return wrapDaemonError(lookupd, clustered(err))
}

// wrapDaemonError wraps err in a *DaemonError for address. It returns nil if err is nil.
func wrapDaemonError(address string, err error) error {
	if err == nil {
		return nil
	}
	return &DaemonError{address, err}
}
