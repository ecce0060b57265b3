package main

import (
	"cmp"
	"fmt"
	"slices"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
)

// A redrivePlan fixes how many messages a redrive moves on each nsqd. Messages that arrive later
// stay in the source, so a message that fails again is not moved twice.
type redrivePlan struct {
	clusterinfo.Redrive
	results  []redriveResult // one for each nsqd that has, or may have, the source
	notes    []string
	discards int64 // estimate of the messages that the destination's drop-oldest limit discards
}

func (pl *redrivePlan) destination() string { return pl.To + "/" + pl.ToChannel }

// planRedrive returns the plan for the valid options o, or an error if they do not fit the cluster.
func planRedrive(v *clusterinfo.View, o *redriveOptions) (*redrivePlan, error) {
	source, err := topicOf(v, o.source)
	if err != nil {
		return nil, err
	}
	destination, err := channelOf(v, o.to, o.channel)
	if err != nil {
		return nil, err
	}
	pl := &redrivePlan{Redrive: clusterinfo.Redrive{Topic: o.source, To: o.to, ToChannel: o.channel}, results: []redriveResult{}}
	if err := pl.selectQueues(v, source, o.from); err != nil {
		return nil, err
	}
	pl.noteOtherOrigins(v)
	held := make(map[*clusterinfo.Node]*clusterinfo.TopicStats)
	for _, on := range source.Nodes {
		held[on.Node] = on.Stats
	}
	var unready int64
	left := o.limit
	for _, n := range v.Nodes {
		r := redriveResult{NSQD: n.Address, Outcome: "planned"}
		switch stats := held[n]; {
		case v.FailedOver(n), stats == nil && n.GoneSince.IsZero(), stats == nil && !n.Stale():
			continue
		case n.Stale(): // the topics of an absent nsqd are unknown
			r.fail(fmt.Errorf("cannot be reached: %w", cmp.Or(n.Err, errTimeout)))
		default:
			size := sizeOfQueues(stats, pl.Queues)
			r.Queued, unready = size.ready, unready+size.unready
			if r.Queued > 0 && !n.Measures() {
				r.fail(clusterinfo.ErrNoRedrive)
				break
			}
			r.Selected = min(r.Queued, left)
			left -= r.Selected
			pl.discards += discardsOn(n, destination, r.Selected, size.bytes/max(size.ready+size.unready, 1))
		}
		pl.results = append(pl.results, r)
	}
	if unready > 0 {
		pl.notes = append(pl.notes, fmt.Sprintf("note: The source also has %s in flight or deferred. Only ready messages are moved.", format.Count(unready, "message")))
	}
	if pl.discards > 0 {
		pl.notes = append(pl.notes, fmt.Sprintf("warning: The drop-oldest limit of %s may discard about %s. Use --limit to move fewer.", pl.destination(), format.Count(pl.discards, "message")))
	}
	return pl, nil
}

// selectQueues sets the queues of source that the messages are taken from. from is --from-channel.
func (pl *redrivePlan) selectQueues(v *clusterinfo.View, source *clusterinfo.Topic, from string) error {
	var durable []string
	for _, c := range source.Receivers() {
		if !wire.Ephemeral(c.Name) {
			durable = append(durable, c.Name)
		}
	}
	switch {
	case from != "":
		if _, err := channelOf(v, source.Name, from); err != nil {
			return err
		}
		pl.Queues = []string{from}
		if source.Depth > 0 {
			pl.notes = append(pl.notes, fmt.Sprintf("note: Topic %s also has %s not yet passed to its channels. Only those in %s are moved.", source.Name, format.Count(source.Depth, "message"), from))
		}
	case len(durable) == 0:
		pl.Queues = []string{""}
	case len(durable) == 1:
		pl.Queues = []string{durable[0], ""}
		pl.notes = append(pl.notes, fmt.Sprintf("note: The source includes %s, the only durable channel of %s.", durable[0], source.Name))
	default:
		return usageError("select one with --from-channel", "topic %s has %s (%s), and each has its own copy of the messages",
			source.Name, format.Count(len(durable), "channel"), format.List(durable))
	}
	return nil
}

// noteOtherOrigins warns if queues other than the destination send their dead letters to the source.
// A dead letter does not record its origin.
func (pl *redrivePlan) noteOtherOrigins(v *clusterinfo.View) {
	var others []string
	for _, t := range v.Topics {
		for _, q := range queuesOf(t) {
			if q.status == nil || q.status.Applied == nil || q.String() == pl.destination() {
				continue
			}
			// A topic's own queue delivers nothing, so only expiry moves its messages.
			if p := q.status.Applied; p.DeadLetterTopic == pl.Topic && (q.Channel != "" || p.MaxAge > 0 || q.status.ExpiredMoved > 0) {
				others = append(others, q.String())
			}
		}
	}
	if others != nil {
		pl.notes = append(pl.notes, fmt.Sprintf("warning: %s also receives the dead letters of %s. They are moved to %s as well.", pl.Topic, format.List(others), pl.destination()))
	}
}

// A queueSize counts the messages of some queues on one nsqd. unready are those in flight or deferred.
type queueSize struct{ ready, unready, bytes int64 }

// sizeOfQueues returns the size of the named queues of t. The name "" is the topic's own queue.
func sizeOfQueues(t *clusterinfo.TopicStats, queues []string) (size queueSize) {
	if slices.Contains(queues, "") {
		size.ready = t.Depth
		if t.Progress != nil {
			size.bytes = t.Progress.Bytes
		}
	}
	for _, c := range t.Channels {
		if slices.Contains(queues, c.Name) {
			s := c.State()
			size = queueSize{size.ready + s.Depth, size.unready + s.InFlight + s.Deferred, size.bytes + s.Bytes}
		}
	}
	return size
}

// discardsOn estimates how many messages the channel's drop-oldest limit discards on n if it receives
// count messages of averageSize bytes and consumes none.
func discardsOn(n *clusterinfo.Node, c *clusterinfo.Channel, count, averageSize int64) int64 {
	if count == 0 || c.Policy == nil || c.Policy.Applied == nil || c.Policy.Applied.Overflow != policy.DropOldest {
		return 0
	}
	messages, bytes := count, count*averageSize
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
