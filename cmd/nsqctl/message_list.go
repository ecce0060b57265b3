package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
)

// stateQueued is the name of wire.StateWaiting in tables and in --state.
const stateQueued = "queued"

// filterFlags holds the flags that select queued messages.
type filterFlags struct {
	wire.MessageFilter
	nsqd string
}

func (f *filterFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.State, "state", "", "select only messages in this `state`: queued, deferred or in_flight")
	cmd.Flags().Uint16Var(&f.MinAttempts, "min-attempts", 0, "select only messages that were delivered at least this many `times`")
	cmd.Flags().StringVar(&f.Contains, "contains", "", "select only messages whose body contains this `text`")
	f.registerNSQD(cmd)
}

func (f *filterFlags) registerNSQD(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.nsqd, "nsqd", "", "select only messages on the nsqd with this HTTP `address` (default: all nsqds)")
}

func (f *filterFlags) given() bool { return *f != filterFlags{} }

// A messageQueue is a channel or a topic, on the nsqds that a command selected.
type messageQueue struct {
	client *clusterinfo.Client
	view   *clusterinfo.View
	query  clusterinfo.MessageQuery
	nodes  []*clusterinfo.Node

	listed bool // set by each if any nsqd has returned a page
}

// messageQueue returns the channel, or the topic itself if channel is empty.
func (p *program) messageQueue(ctx context.Context, topic, channel string, f *filterFlags) (*messageQueue, error) {
	switch {
	case !wire.ValidTopic(topic):
		return nil, invalidName("topic", topic)
	case channel != "" && !wire.ValidChannel(channel):
		return nil, invalidName("channel", channel)
	case !slices.Contains([]string{"", stateQueued, wire.StateDeferred, wire.StateInFlight}, f.State):
		return nil, usageError("", "--state must be queued, deferred or in_flight, not %q", f.State)
	case f.State == stateQueued:
		f.State = wire.StateWaiting
	}

	v, err := p.channelView(ctx, topic)
	if err != nil {
		return nil, err
	}
	t := v.Topic(topic)
	if t == nil {
		return nil, &failure{exitFailed, fmt.Errorf("there is no topic %s", topic), "see nsqctl topic ls"}
	}
	if channel != "" {
		if _, err := channelOf(v, topic, channel); err != nil {
			return nil, err
		}
	}

	q := &messageQueue{
		client: p.daemons.client, view: v,
		query: clusterinfo.MessageQuery{Topic: topic, Channel: channel, Filter: f.MessageFilter},
	}
	for _, on := range t.Nodes {
		if f.nsqd == "" || on.Node == v.Node(f.nsqd) || on.Node.TCPAddress() == f.nsqd {
			q.nodes = append(q.nodes, on.Node)
		}
	}
	if f.nsqd != "" && q.nodes == nil {
		return nil, &failure{exitFailed, fmt.Errorf("no nsqd at %s has topic %s", f.nsqd, topic), "see nsqctl topic describe " + wire.NameArguments("", topic)}
	}
	return q, nil
}

func (q *messageQueue) String() string {
	return strings.TrimSuffix(q.query.Topic+"/"+q.query.Channel, "/")
}

// pendingDeadLetters returns the number of messages that wait for the dead-letter topic on the selected
// nsqds. nsqd does not list them.
func (q *messageQueue) pendingDeadLetters() (pending int64) {
	if c := q.view.Topic(q.query.Topic).Channel(q.query.Channel); c != nil {
		for _, on := range c.Nodes {
			if slices.Contains(q.nodes, on.Node) {
				pending += clusterinfo.PendingDeadLetters(on.Stats.Policy)
			}
		}
	}
	return pending
}

// A locatedMessage is an unfinished message with its nsqd.
type locatedMessage struct {
	wire.Message
	node *clusterinfo.Node
}

// A messageStream reads the pages of one nsqd.
type messageStream struct {
	node    *clusterinfo.Node
	query   clusterinfo.MessageQuery
	pending []wire.Message
	listed  bool // the nsqd has returned a page
	ended   bool
	err     error // the first reason why messages are missing
}

// fill reads pages until a message is pending or none is left.
func (s *messageStream) fill(ctx context.Context, client *clusterinfo.Client) {
	for len(s.pending) == 0 && !s.ended {
		page, err := client.MessagePage(ctx, s.node.Address, s.query)
		s.pending = page.Messages
		s.query.Cursor = page.Next
		s.ended = page.Next == ""
		s.listed = s.listed || err == nil
		if s.err == nil {
			s.err = errors.Join(err, page.Incomplete)
		}
	}
}

// each calls visit with up to most messages, until it returns false. It merges the nsqds' listings by
// publish time and holds one page of each. more reports that further messages may match. incomplete
// gives the reasons why some are missing.
func (q *messageQueue) each(ctx context.Context, most int, visit func(locatedMessage) bool) (more bool, incomplete error) {
	streams := make([]messageStream, len(q.nodes))
	forEachConcurrently(len(streams), func(i int) {
		streams[i] = messageStream{node: q.nodes[i], query: q.query}
		streams[i].query.Limit = min(most, wire.MaxMessages)
		streams[i].fill(ctx, q.client)
	})

	for range most {
		var oldest *messageStream
		for i := range streams {
			s := &streams[i]
			s.fill(ctx, q.client)
			if len(s.pending) > 0 && (oldest == nil || s.pending[0].Timestamp < oldest.pending[0].Timestamp) {
				oldest = s
			}
		}
		if oldest == nil {
			break
		}
		m := oldest.pending[0]
		oldest.pending = oldest.pending[1:]
		if !visit(locatedMessage{m, oldest.node}) {
			break
		}
	}

	for _, s := range streams {
		q.listed = q.listed || s.listed
		more = more || len(s.pending) > 0 || !s.ended
		incomplete = errors.Join(incomplete, s.err)
	}
	return more, incomplete
}

// find returns the messages with the given IDs, in that order. It fails unless each is on exactly one
// nsqd. For the bodies, see clusterinfo.Client.FindMessages.
func (q *messageQueue) find(ctx context.Context, ids []string) ([]locatedMessage, error) {
	found, errs := make([][]wire.Message, len(q.nodes)), make([]error, len(q.nodes))
	forEachConcurrently(len(q.nodes), func(i int) {
		found[i], errs[i] = q.client.FindMessages(ctx, q.nodes[i].Address, q.query.Topic, q.query.Channel, ids...)
	})

	byID := make(map[string]locatedMessage)
	for i, node := range q.nodes {
		for _, m := range found[i] {
			if other, twice := byID[m.ID]; twice {
				return nil, usageError("select one with --nsqd",
					"nsqds %s and %s both have a message %s", other.node.Address, node.Address, m.ID)
			}
			byID[m.ID] = locatedMessage{m, node}
		}
	}

	var messages []locatedMessage
	listed := make(map[string]bool)
	for _, id := range ids {
		m, ok := byID[id]
		switch err := errors.Join(errs...); {
		case !ok && err != nil:
			return nil, fmt.Errorf("find message %s in %s: %w", id, q, err)
		case !ok:
			return nil, &failure{exitFailed, fmt.Errorf("there is no message %s in %s", id, q),
				"it may have been finished; see nsqctl message ls " + wire.NameArguments("", q.query.Topic, q.query.Channel)}
		case !listed[id]:
			messages = append(messages, m)
			listed[id] = true
		}
	}
	return messages, nil
}

// finishListing reports on stderr what a listing of shown messages has left out, and returns a
// failure if incomplete is not nil.
func (con *console) finishListing(q *messageQueue, shown int, more bool, incomplete error) error {
	pending := q.pendingDeadLetters()
	switch {
	case more:
		con.note("stopped after %s; raise -n to see more", format.Count(shown, "message"))
	case shown > 0 || incomplete != nil:
	case q.query.Filter != wire.MessageFilter{}:
		con.note("no message in %s matches the filters", q)
	case pending > 0:
	case q.query.Channel == "" && len(q.view.Topic(q.query.Topic).Receivers()) > 0:
		con.note("no messages are queued in topic %s itself", q)
	default:
		con.note("no messages are queued in %s", q)
	}

	if t := q.view.Topic(q.query.Topic); t != nil {
		for _, c := range t.Channels {
			if kept := c.KeptByTopic(); c.Name == q.query.Channel && kept > 0 {
				con.note("the topic keeps %s for this copied channel; see nsqctl message ls %s", format.Count(int(kept), "message"), wire.NameArguments("", t.Name))
			}
		}
	}
	if pending > 0 {
		con.note("the listing omits %s of %s; see nsqctl policy show %s",
			format.Count(int(pending), "pending dead letter"), q, wire.NameArguments("", q.query.Topic))
	}
	for _, c := range q.view.Topic(q.query.Topic).Channels {
		if n := c.Unfinished(); q.query.Channel == "" && n > 0 {
			con.note("channel %s has %s; see nsqctl message ls %s", c.Name, format.Count(int(n), "message"), wire.NameArguments("", q.query.Topic, c.Name))
		}
	}

	if incomplete == nil {
		return nil
	}
	reasons := strings.ReplaceAll(incomplete.Error(), "\n", "; ") // errors.Join separates them with newlines
	if !q.listed {
		return &failure{exitFailed, fmt.Errorf("list the messages in %s: %s", q, reasons), ""}
	}
	return &failure{exitPartial, fmt.Errorf("the output is incomplete: %s", reasons), ""}
}
