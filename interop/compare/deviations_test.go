package compare

import (
	"slices"
	"strings"

	"nsqraft/interop/internal/harness"
)

// stopUpstreamNSQD is stopNSQD for upstream. It also deletes the ephemeral names that only this nsqd
// had registered. nsqraft removes them at the disconnect, and upstream keeps them until it restarts.
func (s *system) stopUpstreamNSQD(d *daemon) error {
	// Otherwise the deletion of these channels would race with upstream's exit.
	for q, c := range s.consumers {
		if q.Daemon == d.Name && ephemeral(q.Channel) {
			if err := c.disconnect(); err != nil {
				return err
			}
			if err := d.awaitIdle(false); err != nil {
				return err
			}
		}
	}
	if !s.lookupdRuns() {
		return s.stopNSQD(d)
	}
	registry := s.daemons[lookupd]
	var registrations map[string][]harness.Producer // by category:topic:channel
	if err := harness.Get(registry.http, "/debug", &registrations); err != nil {
		return err
	}
	if err := s.stopNSQD(d); err != nil {
		return err
	}
	var topics, channels []queue
	for key, producers := range registrations {
		if !ephemeral(strings.TrimSuffix(key, ":")) || len(producers) != 1 || producers[0].Addr() != d.http {
			continue
		}
		if parts := strings.Split(key, ":"); parts[0] == "channel" {
			channels = append(channels, queue{lookupd, parts[1], parts[2]})
		} else {
			topics = append(topics, queue{lookupd, parts[1], ""})
		}
	}
	for _, q := range channels {
		if err := registry.mustPost(deleteChannel, q); err != nil {
			return err
		}
	}
	for _, q := range topics {
		if err := registry.mustPost(deleteTopic, q); err != nil {
			return err
		}
	}
	return nil
}

// deleteOrphanedChannels deletes the channels of the ephemeral topics that an upstream nsqlookupd no
// longer lists. nsqraft removes them with the topic, and upstream keeps them until it restarts.
func (s *system) deleteOrphanedChannels(topics []string) error {
	if !s.lookupdRuns() || !slices.ContainsFunc(topics, ephemeral) {
		return nil
	}
	registry := s.daemons[lookupd]
	listed, err := harness.Names(registry.http, "/topics")
	for _, topic := range topics {
		if err == nil && ephemeral(topic) && !slices.Contains(listed, topic) {
			err = registry.mustPost(deleteTopic, queue{lookupd, topic, ""})
		}
	}
	return err
}
