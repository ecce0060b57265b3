package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// startupChannels is the number of channels per topic.
const startupChannels = 2

// measureStartup measures the time from the start of a real nsqd until three nsqlookupds list all
// its topics and channels. In the first row, each side uses its own nsqd. In the second, both use
// upstream's, which waits for the response to each registration.
func measureStartup(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	const topics, upstreamTopics = 1000, 500
	b.duel(duel{
		what:    fmt.Sprintf("An nsqd with %s topics and %s channels starts: time until all three nsqlookupds list it", count(topics), count(topics*startupChannels)),
		smaller: true, goal: 1, show: milliseconds,
		measure: func(s side) (float64, error) { return b.timeStartup(s, s, topics) },
	})
	b.duel(duel{
		what:    fmt.Sprintf("An upstream nsqd with %s channels starts: time until all three nsqlookupds list it", count(upstreamTopics*startupChannels)),
		smaller: true, show: milliseconds,
		measure: func(s side) (float64, error) { return b.timeStartup(s, b.sides()[1], upstreamTopics) },
	})
	return nil
}

// timeStartup returns the seconds that the nsqd of producer needs to register with the nsqlookupds of s.
func (b *bench) timeStartup(s, producer side, topics int) (float64, error) {
	defer b.scope()()
	registry, err := b.startRegistry(s, 3)
	if err != nil {
		return 0, err
	}
	data, err := b.dataWithTopics(topics, startupChannels)
	if err != nil {
		return 0, err
	}
	begun := time.Now()
	if _, err := b.startNSQD(producer, data, append(registry.lookupdFlags(), unsynced)...); err != nil {
		return 0, err
	}
	// The list of all registrations is expensive, so the cheap list of topics is polled first, and
	// the time of the last request does not count.
	for _, n := range registry {
		if err := eventually(n.id+" lists all topics", func() error { return n.listsAllTopics(topics) }); err != nil {
			return 0, err
		}
	}
	var took time.Duration
	err = eventually("all channels are listed", func() error {
		took = time.Since(begun)
		return each(len(registry), len(registry), func(i int) error { return registry[i].listsAllChannels(topics) })
	})
	return took.Seconds(), err
}

func (n *node) listsAllTopics(topics int) error {
	var v struct{ Topics []string }
	if err := getJSON(n.http, "/topics", &v); err != nil {
		return err
	}
	if len(v.Topics) != topics {
		return fmt.Errorf("it lists %d", len(v.Topics))
	}
	return nil
}

func (n *node) listsAllChannels(topics int) error {
	var registrations map[string][]json.RawMessage
	if err := getJSON(n.http, "/debug", &registrations); err != nil {
		return err
	}
	channels := 0
	for key, producers := range registrations {
		if strings.HasPrefix(key, "channel:") && len(producers) > 0 {
			channels++
		}
	}
	if channels != topics*startupChannels {
		return fmt.Errorf("%s lists %d", n.id, channels)
	}
	return nil
}
