package clusterinfo

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// channelRequests is the number of concurrent /channels requests to one nsqlookupd.
const channelRequests = 8

// channelsOfAll returns the sorted channels of topics, which it requests in order, in
// batches. It starts no further batch after a failure or, unless until is zero, after that
// time. The map holds the answers received, also with an error.
func (c *Client) channelsOfAll(ctx context.Context, address string, topics []string, until time.Time) (channels map[string][]string, err error) {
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
		if err != nil || !until.IsZero() && time.Now().After(until) {
			break
		}
	}
	return channels, err
}

// CompleteChannels returns v with the channels that the Poller has not read yet (see
// Lookupd.ChannelsUnread): those of topic, or of all topics if topic is empty.
func (c *Client) CompleteChannels(ctx context.Context, v *View, topic string) (*View, error) {
	lookupds := slices.Clone(v.Lookupds)
	for i, l := range lookupds {
		var wanted, rest []string
		for _, name := range l.ChannelsUnread {
			if topic == "" || name == topic {
				wanted = append(wanted, name)
			} else {
				rest = append(rest, name)
			}
		}
		if wanted == nil || l.State != Up {
			continue
		}
		channels, err := c.channelsOfAll(ctx, l.Address, wanted, time.Time{})
		if err != nil {
			return nil, err
		}
		completed := *l
		completed.Channels, completed.ChannelsUnread = maps.Clone(l.Channels), rest
		maps.Copy(completed.Channels, channels)
		lookupds[i] = &completed
	}
	if slices.Equal(lookupds, v.Lookupds) {
		return v, nil
	}
	return NewView(v.At, lookupds, v.Nodes), nil
}
