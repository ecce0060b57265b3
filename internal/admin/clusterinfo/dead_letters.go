package clusterinfo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/units"
)

// ErrNoOrigins is returned for upstream nsqd, which has no routes for dead letters.
var ErrNoOrigins = errors.New("this version does not record the origin of dead letters; upgrade it")

var errCursorStuck = errors.New("it returns the same cursor again")

// A DeadLetterForm is a selection of dead letters as a user types it. Empty fields select all.
type DeadLetterForm struct {
	Source       string // TOPIC or TOPIC/CHANNEL
	Reason       string
	Since, Until string // an RFC 3339 time, or a duration before now
	Contains     string
	IDs          []string
}

// Parse returns the valid filter that f describes.
func (f DeadLetterForm) Parse(now time.Time) (filter wire.DeadLetterFilter, err error) {
	filter = wire.DeadLetterFilter{Reason: f.Reason, Contains: f.Contains, IDs: f.IDs}
	var hasChannel bool
	filter.SourceTopic, filter.SourceChannel, hasChannel = strings.Cut(f.Source, "/")
	if hasChannel && filter.SourceChannel == "" {
		return filter, fmt.Errorf("the source must be TOPIC or TOPIC/CHANNEL, not %q", f.Source)
	}
	if filter.Since, err = parseMoment("since", f.Since, now); err != nil {
		return filter, err
	}
	if filter.Until, err = parseMoment("until", f.Until, now); err != nil {
		return filter, err
	}
	if !filter.Until.IsZero() && !filter.Since.Before(filter.Until) {
		return filter, errors.New("since must be earlier than until")
	}
	return filter, filter.Validate()
}

// IsZero reports whether f selects all dead letters.
func (f DeadLetterForm) IsZero() bool {
	return f.Source+f.Reason+f.Since+f.Until+f.Contains == "" && len(f.IDs) == 0
}

func parseMoment(name, text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if t, err := units.ParseTime(text); err == nil && t.Year() >= 1970 && t.Year() < 2200 {
		return t, nil
	}
	ago, err := units.ParseDuration(text)
	if err != nil || ago <= 0 {
		return time.Time{}, fmt.Errorf("%s must be a duration such as 2h or 7d, "+
			"or a time such as 2006-01-02, 2006-01-02 15:04 UTC or 2006-01-02T15:04:05+01:00, not %q", name, text)
	}
	return now.Add(-ago), nil
}

// DurableChannels returns the names of the durable channels that receive the messages of t.
func (t *Topic) DurableChannels() (names []string) {
	for _, c := range t.Receivers() {
		if !wire.Ephemeral(c.Name) {
			names = append(names, c.Name)
		}
	}
	return names
}

// IsDeadLetterTopic reports whether a policy of the registry sends dead letters to the topic.
func (v *View) IsDeadLetterTopic(topic string) bool {
	stored := v.Policies()
	return stored != nil && slices.ContainsFunc(stored.Policies, func(p policy.Policy) bool { return p.DeadLetterTopic == topic })
}

// DeadLetters selects messages of a dead-letter topic.
type DeadLetters struct {
	Topic string
	// Queues are channels of Topic, and "" for its own queue. Messages pass from that queue to the
	// channels, so it must come first. A queue that an nsqd does not have counts as empty.
	Queues []string
	Filter wire.DeadLetterFilter
}

// DeadLetterGroups counts dead letters by source and reason, and is sorted by those.
type DeadLetterGroups []wire.DeadLetterGroup

// Add returns the sum of g and more. It may modify g.
func (g DeadLetterGroups) Add(more []wire.DeadLetterGroup) DeadLetterGroups {
	for _, m := range more {
		i, found := slices.BinarySearchFunc(g, m, func(a, b wire.DeadLetterGroup) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel), cmp.Compare(a.Reason, b.Reason))
		})
		if found {
			g[i].Count += m.Count
			g[i].Oldest = min(g[i].Oldest, m.Oldest)
			g[i].Newest = max(g[i].Newest, m.Newest)
		} else {
			g = slices.Insert(g, i, m)
		}
	}
	return g
}

// Total returns the number of messages.
func (g DeadLetterGroups) Total() (n int64) {
	for _, one := range g {
		n += one.Count
	}
	return n
}

// Split returns the groups for which in is true, and the others.
func (g DeadLetterGroups) Split(in func(wire.DeadLetterGroup) bool) (matching, others DeadLetterGroups) {
	for _, one := range g {
		if in(one) {
			matching = append(matching, one)
		} else {
			others = append(others, one)
		}
	}
	return matching, others
}

// Noun returns "dead letter" if every message has a recorded origin, and otherwise "message".
func (g DeadLetterGroups) Noun() string {
	_, unknown := g.Split(HasOrigin)
	if unknown != nil {
		return "message"
	}
	return "dead letter"
}

// DeletionWarning returns a warning about the messages of topic that have no recorded origin, or "".
func (g DeadLetterGroups) DeletionWarning(topic string) string {
	_, unknown := g.Split(HasOrigin)
	switch unknown.Total() {
	case 0:
		return ""
	case 1:
		return "nsqd has no record of moving 1 message to " + topic + " as a dead letter. It may be a live message."
	}
	return "nsqd has no record of moving " + format.Count(unknown.Total(), "message") + " to " + topic + " as dead letters. " +
		"They may be live messages."
}

// HasOrigin reports whether the source of the group's messages is known.
func HasOrigin(g wire.DeadLetterGroup) bool { return g.Topic != "" }

// SourceOf returns the group's source as TOPIC or TOPIC/CHANNEL, or "" if it is unknown.
func SourceOf(g wire.DeadLetterGroup) string {
	return policy.Selector{Topic: g.Topic, Channel: g.Channel}.String()
}

// Sources lists the sources with their counts: "orders/billing (4) and orders/email (50)".
func (g DeadLetterGroups) Sources() string {
	var parts []string
	var count int64
	for i, one := range g {
		count += one.Count
		if i+1 == len(g) || SourceOf(g[i+1]) != SourceOf(one) {
			parts = append(parts, fmt.Sprintf("%s (%s)", cmp.Or(SourceOf(one), "an unknown source"), format.Integer(count)))
			count = 0
		}
	}
	return format.List(parts)
}

// discardsOn estimates how many messages the channel's drop-oldest limit discards on n if it receives
// count messages of averageSize bytes and consumes none.
func (c *Channel) discardsOn(n *Node, count, averageSize int64) int64 {
	if count == 0 || !c.dropsOldest() {
		return 0
	}
	messages := count
	bytes := count * averageSize
	for _, on := range c.Nodes {
		if s := on.Stats.Policy; on.Node == n && s != nil {
			messages, bytes = messages+s.Depth, bytes+s.Bytes
		}
	}
	var excess int64
	if limit := c.Policy.Applied.MaxDepth; limit > 0 {
		excess = max(excess, messages-limit)
	}
	if limit := c.Policy.Applied.MaxBytes; limit > 0 && bytes > limit {
		excess = max(excess, (bytes-limit-1)/max(bytes/messages, 1)+1)
	}
	return excess
}

// dropsOldest reports whether the channel has a drop-oldest limit.
func (c *Channel) dropsOldest() bool {
	return c.Policy != nil && c.Policy.Applied != nil && c.Policy.Applied.Overflow == policy.DropOldest
}

// returnTargets returns the channels that receive the group's messages when they return to their source.
func (v *View) returnTargets(g wire.DeadLetterGroup) []*Channel {
	t := v.Topic(g.Topic)
	switch {
	case t == nil:
	case g.Channel == "":
		return t.Receivers()
	case t.Channel(g.Channel) != nil:
		return []*Channel{t.Channel(g.Channel)}
	}
	return nil
}

// deadLetterRequest sends one request about one queue of d, and decodes the response into answer.
func (c *Client) deadLetterRequest(ctx context.Context, nsqd string, d DeadLetters, queue string, q *request, answer any) error {
	for name, values := range (object{d.Topic, queue}).query() {
		q.query[name] = values
	}
	d.Filter.AddTo(q.query)
	q.timeout = max(c.opts.RequestTimeout, redriveTimeout)
	q.limit = messagesLimit
	q.read = func(body io.Reader, h http.Header) error { return decodeJSON(body, h, answer) }
	switch err := c.do(ctx, nsqd, q); {
	case lacksQueue(err):
		return nil
	case errorCode(err) == "NOT_FOUND":
		return ErrNoOrigins
	default:
		return messagesError(err)
	}
}

// CountDeadLetters counts the selected messages on one nsqd, including those in flight or deferred.
func (c *Client) CountDeadLetters(ctx context.Context, nsqd string, d DeadLetters) (groups DeadLetterGroups, err error) {
	for _, queue := range d.Queues {
		for cursor, more := "", true; more; {
			var page wire.DeadLetterCounts
			q := &request{path: "/dead-letters/counts", query: url.Values{"cursor": {cursor}}}
			if err := c.deadLetterRequest(ctx, nsqd, d, queue, q, &page); err != nil {
				return nil, err
			}
			more = page.Next != ""
			if more && page.Next == cursor {
				return nil, invalid(errCursorStuck)
			}
			groups = groups.Add(page.Groups)
			cursor = page.Next
		}
	}
	return groups, nil
}

// ListDeadLetters returns the first limit of the selected messages on one nsqd, with at most maxBody bytes
// of each body. After an error, it also returns the messages that it has read.
func (c *Client) ListDeadLetters(ctx context.Context, nsqd string, d DeadLetters, limit, maxBody int) (messages []Message, err error) {
	for _, queue := range slices.Backward(d.Queues) { // a channel has older messages than its topic
		for cursor, more := "", true; more && len(messages) < limit; {
			var page wire.Messages
			query := url.Values{"cursor": {cursor}, "limit": {strconv.Itoa(min(limit-len(messages), wire.MaxMessages))}}
			if err := c.deadLetterRequest(ctx, nsqd, d, queue, &request{path: "/dead-letters", query: query}, &page); err != nil {
				return messages, err
			}

			for _, m := range page.Messages[:min(len(page.Messages), limit-len(messages))] {
				if len(m.Body) > maxBody {
					m.Body, m.Truncated = slices.Clone(m.Body[:maxBody]), true
				}
				messages = append(messages, m)
			}
			if page.Damaged {
				err = errQueueDamaged
			}

			more = page.Next != ""
			if more && page.Next == cursor && len(page.Messages) == 0 {
				return messages, invalid(errCursorStuck)
			}
			cursor = page.Next
		}
	}
	return messages, err
}

// A DeadLetterChange returns the selected messages to their sources, moves them into one channel, or
// deletes them.
type DeadLetterChange struct {
	DeadLetters
	Delete        bool
	To, ToChannel string // the destination of the messages from that channel and of unknown origin
	AnySource     bool   // the destination also receives the messages of other sources
}

// ChangeDeadLetters applies change to at most limit messages on one nsqd, and calls changed with each
// batch. If fewer are changed because some cannot be, the error gives the reasons. If ctx is cancelled,
// it finishes the current batch, so that changed has reported every message unless the error wraps
// ErrUnknownOutcome.
func (c *Client) ChangeDeadLetters(
	ctx context.Context, nsqd string, change DeadLetterChange, limit int64, changed func(DeadLetterGroups),
) error {
	var left wire.DeadLettersChanged
	for _, queue := range change.Queues {
		for cursor, more := "", true; more && limit > 0; {
			if err := ctx.Err(); err != nil {
				return err
			}

			var batch wire.DeadLettersChanged
			q := change.request(cursor, limit)
			if err := c.deadLetterRequest(context.WithoutCancel(ctx), nsqd, change.DeadLetters, queue, q, &batch); err != nil {
				return err
			}
			if batch.Done < 0 || batch.Done > limit {
				return invalid(fmt.Errorf("it reports %d changed messages for a limit of %d", batch.Done, limit))
			}

			changed(batch.Groups)
			limit -= batch.Done
			left.Busy += batch.Busy
			left.UnknownOrigin += batch.UnknownOrigin
			left.MissingSource += batch.MissingSource
			left.Blocked = cmp.Or(left.Blocked, batch.Blocked)

			more = batch.Next != ""
			if more && batch.Next == cursor && batch.Done == 0 {
				return invalid(errCursorStuck)
			}
			cursor = batch.Next
		}
	}

	if limit == 0 {
		return nil
	}
	return leftError(left)
}

func (c DeadLetterChange) request(cursor string, limit int64) *request {
	q := &request{method: http.MethodPost, path: "/dead-letters/redrive", query: url.Values{
		"cursor": {cursor}, "limit": {strconv.FormatInt(min(limit, redriveBatch), 10)},
	}}
	switch {
	case c.Delete:
		q.path = "/dead-letters/delete"
		q.query.Set("all", "true") // the filter still applies
	case c.To != "":
		q.query.Set("to", c.To)
		q.query.Set("to_channel", c.ToChannel)
		q.query.Set("any_source", strconv.FormatBool(c.AnySource))
	}
	return q
}

// leftError describes the selected messages that stay in the dead-letter topic. It returns nil if none do.
func leftError(left wire.DeadLettersChanged) error {
	var reasons []string
	if left.Blocked != "" {
		reasons = append(reasons, "stopped moving messages: "+left.Blocked)
	}
	for _, r := range []struct {
		count int64
		why   string
	}{
		{left.Busy, "in flight or deferred"},
		{left.MissingSource, "whose source no longer exists; create it, or use nsqctl redrive with --source and --to"},
		{left.UnknownOrigin, "of unknown origin; use nsqctl redrive with --reason=unknown and --to"},
	} {
		if r.count > 0 {
			reasons = append(reasons, "left "+format.Count(r.count, "message")+" "+r.why)
		}
	}
	if reasons == nil {
		return nil
	}
	return errors.New(strings.Join(reasons, "; "))
}

// Counted returns f without the messages that became dead letters after those in g. A user who has
// confirmed a count has not seen them.
func (g DeadLetterGroups) Counted(f wire.DeadLetterFilter) wire.DeadLetterFilter {
	return upTo(f, g.newest())
}

func (g DeadLetterGroups) newest() (unixNanos int64) {
	for _, one := range g {
		unixNanos = max(unixNanos, one.Newest)
	}
	return unixNanos
}

func upTo(f wire.DeadLetterFilter, unixNanos int64) wire.DeadLetterFilter {
	f.Until = time.Unix(0, unixNanos+1)
	return f
}
