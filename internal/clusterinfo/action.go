package clusterinfo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/internal/wire"
)

// memberTimeout bounds a change of members: a new one is brought up to date before it
// counts.
const memberTimeout = 30 * time.Second

// A Result is what an action did on one daemon.
type Result struct {
	Address string
	Kind    string // "nsqlookupd" or "nsqd"
	Err     error  // nil: done. That a thing to delete was not there is done too.
	Took    time.Duration
}

// Unknown says whether the action may have been done there, and may still be, though it
// was not answered: see ErrUnknownOutcome.
func (r *Result) Unknown() bool { return errors.Is(r.Err, ErrUnknownOutcome) }

// Targets are the daemons of an action.
type Targets struct {
	Lookupds []string // one that is replicated passes a change on to the others; to ask each is harmless
	NSQDs    []string // HTTP addresses
}

// each does something on all targets, on the nsqlookupds first; those of a kind at the
// same time. Whatever fails, the others are asked, unless an nsqlookupd denies it.
func (t Targets) each(lookupd, nsqd func(address string) error) []Result {
	results := onEach("nsqlookupd", t.Lookupds, lookupd)
	return append(results, t.onNSQDs(results, nsqd)...)
}

// onNSQDs does something on the nsqds, unless one of the nsqlookupds that were asked before says
// that who asks may not do it. Nsqds have no roles: they would do it for everybody.
func (t Targets) onNSQDs(asked []Result, do func(address string) error) []Result {
	if i := slices.IndexFunc(asked, denied); i >= 0 {
		err := fmt.Errorf("skipped because nsqlookupd %s denied the action", asked[i].Address)
		do = func(string) error { return err }
	}
	return onEach("nsqd", t.NSQDs, do)
}

// denied reports whether r is that who asks may not do it.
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
			results[i] = Result{address, kind, err, time.Since(start)}
		})
	}
	wg.Wait()
	return results
}

// An object is what an action is about.
type object struct {
	topic   string
	channel string // "": the topic itself
}

// check says what is wrong with the names. Nothing else may be sent to a daemon: to
// stock's nsqlookupd, * is all topics.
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

// change asks a daemon to do verb to o.
func (c *Client) change(ctx context.Context, address string, o object, verb string) error {
	if err := o.check(); err != nil {
		return err
	}
	query := url.Values{"topic": {o.topic}}
	if o.channel != "" {
		query.Set("channel", o.channel)
	}
	return c.do(ctx, address, &question{method: http.MethodPost, path: o.path(verb), query: query, again: true})
}

// delete is change, and content if there is nothing to delete.
func (c *Client) delete(ctx context.Context, address string, o object) error {
	err := c.change(ctx, address, o, "delete")
	if e, ok := errors.AsType[*StatusError](err); ok && (e.is(http.StatusNotFound, "TOPIC_NOT_FOUND") || e.is(http.StatusNotFound, "CHANNEL_NOT_FOUND")) {
		return nil
	}
	return err
}

// CreateTopic creates topic on all nsqlookupds, and on all NSQDs of the targets.
//
// Each action returns one Result a daemon, in the order of the targets, nsqlookupds
// first. A name that NSQ does not allow is an error on each, and sent to none. If an nsqlookupd
// answers 401 or 403, no nsqd is asked, and each has an error.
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
		// nsqd, unlike nsqlookupd, does not make the topic of a channel.
		if err := (object{topic, channel}).check(); err != nil {
			return err
		}
		if err := c.change(ctx, address, object{topic: topic}, "create"); err != nil {
			return err
		}
		return create(address)
	})
}

// DeleteTopic deletes topic and its channels, on the nsqlookupds first: an nsqd that
// is not reached does not get it back from there.
func (c *Client) DeleteTopic(ctx context.Context, t Targets, topic string) []Result {
	remove := func(address string) error { return c.delete(ctx, address, object{topic: topic}) }
	return t.each(remove, remove)
}

// DeleteChannel deletes one channel.
func (c *Client) DeleteChannel(ctx context.Context, t Targets, topic, channel string) []Result {
	remove := func(address string) error {
		if channel == "" { // that would be the topic
			return errors.New("a channel name is required")
		}
		return c.delete(ctx, address, object{topic, channel})
	}
	return t.each(remove, remove)
}

// Pause stops, with paused false lets go on, the flow of a topic into its channels
// or, with a channel, of that to its consumers. The nsqlookupds note it for nsqds that get the
// topic later, and have a Result only if they refuse to, or if nothing else was done: without NSQDs.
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
	return append(unnoted(noted), results...)
}

// unnoted returns the first refusal if nobody has noted it, or if it kept the nsqds from being
// asked. Stock's nsqlookupd has no such path; and from one that is not reached no nsqd learns of a
// topic either.
func unnoted(noted []Result) (refused []Result) {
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

// Empty drops the messages of a topic that no channel has yet or, with a channel, those of it.
// It concerns NSQDs only. The nsqlookupds are asked whether it is allowed, and have a Result only if
// they deny it.
func (c *Client) Empty(ctx context.Context, t Targets, topic, channel string) []Result {
	o := object{topic, channel}
	var asked []Result
	if o.check() == nil {
		asked = onEach("nsqlookupd", t.Lookupds, func(address string) error { return c.mayChange(ctx, address) })
		asked = slices.DeleteFunc(asked, func(r Result) bool { return !denied(r) })
	}
	return append(asked, t.onNSQDs(asked, func(address string) error { return c.change(ctx, address, o, "empty") })...)
}

// mayChange asks an nsqlookupd for a change of topics that names none. Who may not change topics
// is told so, and everybody else that the name is missing.
func (c *Client) mayChange(ctx context.Context, lookupd string) error {
	return c.do(ctx, lookupd, &question{method: http.MethodPost, path: "/topic/create", again: true})
}

// Tombstone hides the producer node (its HTTP address) of topic from consumers for the
// nsqlookupds' --tombstone-lifetime, and deletes the topic on that nsqd.
func (c *Client) Tombstone(ctx context.Context, lookupds []string, node, topic string) []Result {
	o := object{topic: topic}
	listedAs := node
	if base, err := parseAddress(node); err == nil {
		listedAs = base.Host
	}
	return Targets{lookupds, []string{node}}.each(func(address string) error {
		if err := o.check(); err != nil {
			return err
		}
		query := url.Values{"topic": {topic}, "node": {listedAs}}
		return c.do(ctx, address, &question{method: http.MethodPost, path: "/topic/tombstone", query: query, again: true})
	}, func(address string) error { return c.delete(ctx, address, o) })
}

// Publish publishes one message on one nsqd. deferred is sent in whole milliseconds.
// ErrUnknownOutcome: it may be published nevertheless.
func (c *Client) Publish(ctx context.Context, nsqd, topic string, body []byte, deferred time.Duration) error {
	if err := (object{topic: topic}).check(); err != nil {
		return err
	}
	query := url.Values{"topic": {topic}}
	if deferred != 0 {
		query.Set("defer", strconv.FormatInt(deferred.Milliseconds(), 10))
	}
	return of(nsqd, c.do(ctx, nsqd, &question{method: http.MethodPost, path: "/pub", query: query, body: body}))
}

// Drain begins the drain of one of our nsqds (PUT /config/drain). A *StatusError if it is stock's.
func (c *Client) Drain(ctx context.Context, nsqd string) error {
	return of(nsqd, c.do(ctx, nsqd, &question{method: http.MethodPut, path: "/config/drain", body: []byte("true"), again: true}))
}

// HandOver is Drain, and has the nsqd with the copies deliver what is left.
func (c *Client) HandOver(ctx context.Context, nsqd string) error {
	return of(nsqd, c.do(ctx, nsqd, &question{method: http.MethodPut, path: "/config/drain", body: []byte("hand-over"), again: true}))
}

// Copies returns what one of our nsqds says of copies: of its messages, and those that it has.
func (c *Client) Copies(ctx context.Context, nsqd string) (*cluster.Copies, error) {
	copies := new(cluster.Copies)
	err := c.do(ctx, nsqd, &question{path: "/copies", read: func(body io.Reader, _ http.Header) error { return json.NewDecoder(body).Decode(copies) }})
	if err != nil {
		return nil, of(nsqd, err)
	}
	return copies, nil
}

// TakeCopies has an nsqd deliver what it has of the owner with that id, and returns how many
// messages that are.
func (c *Client) TakeCopies(ctx context.Context, nsqd, id string) (int, error) {
	var taken struct {
		Messages int `json:"messages"`
	}
	err := c.do(ctx, nsqd, &question{method: http.MethodPost, path: "/copies/take", query: url.Values{"id": {id}}, read: func(body io.Reader, _ http.Header) error {
		return json.NewDecoder(body).Decode(&taken)
	}})
	return taken.Messages, of(nsqd, err)
}

// TransferLeadership asks the cluster of lookupd to let node lead, "" for the most advanced.
func (c *Client) TransferLeadership(ctx context.Context, lookupd, node string) error {
	query := make(url.Values)
	if node != "" {
		query.Set("to", node)
	}
	return c.member(ctx, lookupd, "/cluster/transfer", query)
}

// RemoveMember takes a member out of the cluster of lookupd.
func (c *Client) RemoveMember(ctx context.Context, lookupd, node string) error {
	return c.member(ctx, lookupd, "/cluster/remove", url.Values{"node": {node}})
}

// AddMember takes the node whose internal port is at address, which waits for it, into
// the cluster of lookupd: POST /cluster/add?address=.
func (c *Client) AddMember(ctx context.Context, lookupd, address string) error {
	return c.member(ctx, lookupd, "/cluster/add", url.Values{"address": {address}})
}

// SnapshotMember makes that nsqlookupd write a snapshot now: POST /cluster/snapshot.
func (c *Client) SnapshotMember(ctx context.Context, lookupd string) error {
	return c.member(ctx, lookupd, "/cluster/snapshot", nil)
}

// RecoverMember has that nsqlookupd go on alone, whose cluster has lost its majority for good:
// POST /cluster/recover. It begins anew then, and does not answer for a moment.
func (c *Client) RecoverMember(ctx context.Context, lookupd string) error {
	return c.member(ctx, lookupd, "/cluster/recover", nil)
}

// member asks for something that only a replicated nsqlookupd knows.
func (c *Client) member(ctx context.Context, lookupd, path string, query url.Values) error {
	err := c.do(ctx, lookupd, &question{method: http.MethodPost, path: path, query: query, timeout: memberTimeout})
	return of(lookupd, clustered(err))
}

// of returns err as that of the daemon at address.
func of(address string, err error) error {
	if err == nil {
		return nil
	}
	return &DaemonError{address, err}
}
