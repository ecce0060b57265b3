package clusterinfo

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/wire"
)

// channelRequests is the number of concurrent /channels requests to one nsqlookupd.
const channelRequests = 8

// channelsOfAll returns the sorted channels of topics, which it requests in order, in
// batches. It starts no further batch after a failure or, unless until is zero, after that
// time. The map holds the answers received, also with an error.
func (c *Client) channelsOfAll(
	ctx context.Context, address string, topics []string, until time.Time,
) (channels map[string][]string, err error) {
	channels = make(map[string][]string, len(topics))
	for batch := range slices.Chunk(topics, channelRequests) {
		names, errs := make([][]string, len(batch)), make([]error, len(batch))
		var wg sync.WaitGroup
		for i, topic := range batch {
			wg.Go(func() { names[i], errs[i] = c.channelsOf(ctx, address, topic) })
		}
		wg.Wait()

		for i, topic := range batch {
			if errs[i] != nil {
				err = wrapDaemonError(address, errs[i])
				continue
			}
			slices.Sort(names[i])
			channels[topic] = slices.Compact(names[i])
		}
		if err != nil || (!until.IsZero() && time.Now().After(until)) {
			break
		}
	}
	return channels, err
}

// CompleteChannels returns v with the registered channels that the Poller has not read yet: those of
// topic, or of all topics if topic is empty. See Lookupd.ChannelsUnread and Lookupd.RegistryOnly.
func (c *Client) CompleteChannels(ctx context.Context, v *View, topic string) (*View, error) {
	return v.withRegistries(func(l *Lookupd) error {
		inactive := l.ChannelsUnread
		if topic != "" {
			inactive = slices.DeleteFunc(slices.Clone(inactive), func(name string) bool { return name != topic })
		}
		if err := c.readInactive(ctx, l, inactive); err != nil {
			return err
		}
		if topic == "" {
			return c.searchActive(ctx, l, v)
		}
		if _, inactive := l.Channels[topic]; inactive || !contains(l.Topics, topic) {
			return nil
		}
		names, err := c.channelsOfAll(ctx, l.Address, []string{topic}, time.Time{})
		l.setRegistryOnly(v, topic, names[topic])
		return err
	})
}

// FindRegistryOnly returns v with the registry-only channels of active topics that it finds before ctx
// is done or a request fails. In those cases it also returns the error. It sends no request if the nsqds
// have all registered channels.
func (c *Client) FindRegistryOnly(ctx context.Context, v *View) (*View, error) {
	return v.withRegistries(func(l *Lookupd) error {
		if len(l.unlocated(v)) == 0 {
			return nil
		}
		if err := c.readInactive(ctx, l, l.ChannelsUnread); err != nil {
			return err
		}
		return c.searchActive(ctx, l, v)
	})
}

// withRegistries returns a View in which complete has added channels to a copy of each registry's
// nsqlookupd. The View is valid even if there is an error.
func (v *View) withRegistries(complete func(*Lookupd) error) (*View, error) {
	lookupds := slices.Clone(v.Lookupds)
	changed := false
	var errs []error
	for _, l := range registries(v.Lookupds) {
		own := *l
		own.Channels = maps.Clone(l.Channels)
		own.RegistryOnly = make(map[string][]string)
		for topic, names := range l.RegistryOnly {
			own.setRegistryOnly(v, topic, slices.Clone(names)) // the Poller compared them with an older View
		}
		errs = append(errs, complete(&own))
		lookupds[slices.Index(v.Lookupds, l)] = &own
		changed = changed || len(own.ChannelsUnread) != len(l.ChannelsUnread) ||
			!maps.EqualFunc(own.RegistryOnly, l.RegistryOnly, slices.Equal)
	}
	if changed {
		v = NewView(v.At, lookupds, v.Nodes)
	}
	return v, errors.Join(errs...)
}

// readInactive reads the channels of inactive topics into l.
func (c *Client) readInactive(ctx context.Context, l *Lookupd, topics []string) error {
	channels, err := c.channelsOfAll(ctx, l.Address, topics, time.Time{})
	maps.Copy(l.Channels, channels)
	l.ChannelsUnread = slices.DeleteFunc(slices.Clone(l.ChannelsUnread), func(topic string) bool {
		_, read := channels[topic]
		return read
	})
	return err
}

// searchActive reads the channels of active topics into l until every registered channel is located.
func (c *Client) searchActive(ctx context.Context, l *Lookupd, v *View) error {
	unlocated := l.unlocated(v)
	for batch := range slices.Chunk(l.candidates(v, unlocated), channelRequests) {
		answers, err := c.channelsOfAll(ctx, l.Address, batch, time.Time{})
		for topic, names := range answers {
			known := l.RegistryOnly[topic]
			l.setRegistryOnly(v, topic, slices.DeleteFunc(names, wire.Ephemeral))
			unknown := slices.DeleteFunc(slices.Clone(l.RegistryOnly[topic]), func(name string) bool { return contains(known, name) })
			locate(unlocated, unknown)
		}
		if err != nil || len(unlocated) == 0 {
			return err
		}
	}
	return nil
}
