package clusterinfo

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
)

// A registry-only channel is one that an nsqlookupd lists and none of its nsqds has. GET /unregistered
// returns all of them.
//
// Upstream NSQ needs one request for the channels of each topic, which is too expensive
// for all topics. However, /channels?topic=* returns each channel name once for every topic that has it.
// A name that it returns more often than the nsqds account for is unlocated, and only then are active
// topics searched.

// pollUnregistered returns the response to GET /unregistered. ok is false if the nsqlookupd does not
// support it. After a failure, it returns the previous response.
func (p *Poller) pollUnregistered(
	ctx context.Context, l *lookupdPoll, cost *time.Duration,
) (channels []cluster.UnregisteredChannel, ok bool) {
	if time.Since(l.noUnregisteredAt) < recheck {
		return nil, false
	}
	_, _, err := fetchCached(ctx, p.client, l.address, "/unregistered", &l.unregistered, cost,
		func(text []byte, h http.Header) ([]cluster.UnregisteredChannel, error) {
			var answer cluster.Unregistered
			err := decodeText(text, h, &answer)
			invalid := func(c cluster.UnregisteredChannel) bool { return invalidName(c.Topic) || invalidName(c.Channel) }
			return slices.DeleteFunc(answer.Channels, invalid), err
		})
	if e, ok := errors.AsType[*StatusError](err); ok && e.Status < 500 {
		l.noUnregisteredAt = time.Now()
		return nil, false
	}
	if err != nil {
		p.log.Debug("failed to read the unregistered channels", "err", err)
	}
	return l.unregistered.value, true
}

// countChannels returns, by durable channel name, how many topics have it in the registry at address.
func (c *Client) countChannels(
	ctx context.Context, address string, last *responseCache[map[string]int], cost *time.Duration,
) (map[string]int, error) {
	err := c.do(ctx, address, &request{path: "/channels", query: url.Values{"topic": {"*"}}, limit: listLimit, cost: cost,
		read: func(body io.Reader, h http.Header) error {
			_, err := last.read(body, func(text []byte) (map[string]int, error) {
				var answer cluster.Channels
				err := decodeText(text, h, &answer)
				counts := make(map[string]int)
				for _, name := range answer.Channels {
					if !invalidName(name) && !wire.Ephemeral(name) {
						counts[name]++
					}
				}
				return counts, err
			})
			return err
		}})
	return last.value, err
}

// heldChannels returns the sorted channels of topic on the nsqds that l lists.
func (l *Lookupd) heldChannels(v *View, topic string) (names []string) {
	t := v.Topic(topic)
	if t == nil {
		return nil
	}
	for _, c := range t.Channels {
		if slices.ContainsFunc(c.Nodes, func(on *ChannelOnNode) bool { return slices.Contains(on.Node.Lookupds, l.Address) }) {
			names = append(names, c.Name)
		}
	}
	return names
}

// setRegistryOnly records in l.RegistryOnly those of the registered channels of an active topic that
// l's nsqds do not have in v. It takes ownership of registered.
func (l *Lookupd) setRegistryOnly(v *View, topic string, registered []string) {
	held := l.heldChannels(v, topic)
	registered = slices.DeleteFunc(registered, func(name string) bool { return contains(held, name) })
	l.RegistryOnly[topic] = registered
	if len(registered) == 0 {
		delete(l.RegistryOnly, topic)
	}
}

func contains(sorted []string, name string) bool {
	_, found := slices.BinarySearch(sorted, name)
	return found
}

// unlocated returns, by channel name, how many topics have it in l's registry beyond the known ones.
func (l *Lookupd) unlocated(v *View) map[string]int {
	if len(l.ChannelCounts) == 0 {
		return nil
	}
	counts := maps.Clone(l.ChannelCounts)
	for _, topic := range l.Topics {
		known, inactive := l.Channels[topic]
		if !inactive {
			known = append(l.heldChannels(v, topic), l.RegistryOnly[topic]...)
		}
		locate(counts, known)
	}
	return counts
}

// locate subtracts names from the counts of unlocated channels.
func locate(unlocated map[string]int, names []string) {
	for _, name := range names {
		unlocated[name]--
		if unlocated[name] <= 0 {
			delete(unlocated, name)
		}
	}
}

// candidates returns l's active topics that are not known to have all of the unlocated channels.
func (l *Lookupd) candidates(v *View, unlocated map[string]int) (topics []string) {
	if len(unlocated) == 0 {
		return nil
	}
	for _, topic := range l.Topics {
		if _, inactive := l.Channels[topic]; inactive {
			continue
		}
		known := append(l.heldChannels(v, topic), l.RegistryOnly[topic]...)
		known = slices.DeleteFunc(known, func(name string) bool { return unlocated[name] == 0 })
		if len(known) < len(unlocated) {
			topics = append(topics, topic)
		}
	}
	return topics
}

// A channelSearch is a Poller's search for the registry-only channels of one nsqlookupd's active topics.
type channelSearch struct {
	counts    responseCache[map[string]int]
	found     map[string][]string  // see Lookupd.RegistryOnly; never modified
	unlocated map[string]int       // in the previous round
	readAt    map[string]time.Time // by topic
	since     time.Time            // when a channel last became unlocated; topics read before are searched again
}

// pollRegistryOnly sets the registry-only channels in a, the response of the current
// round. Like pollChannels, it has a budget, and a failure does not fail the round.
func (p *Poller) pollRegistryOnly(ctx context.Context, poll *lookupdPoll, a *lookupdResponse, cost *time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, p.opts.Timeout*3/4)
	defer cancel()

	s := &poll.search
	listed := false
	if a.cluster != nil {
		a.unregistered, listed = p.pollUnregistered(ctx, poll, cost)
	}
	if listed || len(a.topics) == len(poll.inactive) {
		*s = channelSearch{}
		return
	}

	now := time.Now()
	before := s.counts.value
	counts, err := p.client.countChannels(ctx, poll.address, &s.counts, cost)
	if err != nil {
		p.log.Debug("failed to count the registered channels", "err", err)
		a.registryOnly = s.found
		return
	}

	start := time.Now()
	v := p.View()
	l := &Lookupd{
		Address: poll.address, Topics: a.topics, Channels: a.channels, ChannelsUnread: a.unread,
		ChannelCounts: counts, RegistryOnly: make(map[string][]string),
	}
	due := s.due(l, v, before, p.changedTopics(now), now)
	*cost += time.Since(start)

	until := now.Add(min(p.opts.Interval, p.opts.Timeout) / 2)
	answers, err := p.client.channelsOfAll(ctx, poll.address, due[:min(len(due), channelsAtOnce)], until)
	if err != nil {
		p.log.Debug("failed to read the channels of active topics", "err", err)
	}
	for topic, names := range answers {
		s.readAt[topic] = now
		l.setRegistryOnly(v, topic, slices.DeleteFunc(names, wire.Ephemeral))
	}
	s.found = l.RegistryOnly
	a.registryOnly = l.RegistryOnly
	a.channelCounts = counts
}

// due copies the channels found so far to l.RegistryOnly, and returns the topics to read, the most urgent
// first. before holds the previous channel counts, and changed the topics passed to Refresh.
func (s *channelSearch) due(l *Lookupd, v *View, before map[string]int, changed map[string]time.Time, now time.Time) []string {
	active := func(topic string) bool {
		_, inactive := l.Channels[topic]
		return !inactive && contains(l.Topics, topic)
	}
	if s.readAt == nil {
		s.readAt = make(map[string]time.Time)
	}
	maps.DeleteFunc(s.readAt, func(topic string, _ time.Time) bool { return !active(topic) })

	var due []string
	for topic, names := range s.found {
		if !active(topic) {
			continue
		}
		if slices.ContainsFunc(names, func(name string) bool { return l.ChannelCounts[name] < before[name] }) {
			delete(s.readAt, topic)
		}
		l.setRegistryOnly(v, topic, slices.DeleteFunc(slices.Clone(names), func(name string) bool { return l.ChannelCounts[name] == 0 }))
		if now.Sub(s.readAt[topic]) >= channelsEvery {
			due = append(due, topic)
		}
	}
	due = append(due, s.search(l, v, now)...)
	slices.SortFunc(due, func(a, b string) int { return cmp.Or(s.readAt[a].Compare(s.readAt[b]), cmp.Compare(a, b)) })

	var awaited []string
	for topic, at := range changed {
		if active(topic) && !at.Before(s.readAt[topic]) {
			awaited = append(awaited, topic)
		}
	}
	return append(awaited, slices.Compact(due)...)
}

// search returns the topics that may have an unlocated channel. It ignores a channel in the first round,
// because the registry lists a new channel before the View does.
func (s *channelSearch) search(l *Lookupd, v *View, now time.Time) []string {
	if len(l.ChannelsUnread) > 0 || len(v.Nodes) == 0 || slices.ContainsFunc(v.Nodes, func(n *Node) bool { return n.State == Unknown }) {
		return nil // the topics and nsqds that are not read yet may account for all channels
	}
	before := s.unlocated
	s.unlocated = l.unlocated(v)
	lasting := make(map[string]int)
	for name, count := range s.unlocated {
		if count > before[name] {
			s.since = now
		}
		if before[name] > 0 {
			lasting[name] = count
		}
	}
	return slices.DeleteFunc(l.candidates(v, lasting), func(topic string) bool { return s.readAt[topic].After(s.since) })
}
