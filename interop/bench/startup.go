package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

const (
	startupTopics   = 1000
	startupChannels = 2 // per topic
)

// measureStartup measures the time from the start of a real nsqd until three nsqlookupds list all
// its topics and channels. Each side uses its own nsqd and nsqlookupd.
func measureStartup(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	b.duel(duel{
		what:    fmt.Sprintf("An nsqd with %s topics and %s channels starts: time until all three nsqlookupds list it", count(startupTopics), count(startupTopics*startupChannels)),
		smaller: true, goal: 1, show: milliseconds, measure: b.timeStartup,
	})
	return nil
}

func (b *bench) timeStartup(s side) (float64, error) {
	defer b.scope()()
	registry, err := b.startRegistry(s, 3)
	if err != nil {
		return 0, err
	}
	data, err := b.dataWithTopics(startupTopics, startupChannels)
	if err != nil {
		return 0, err
	}
	begun := time.Now()
	if _, err := b.startNSQD(s, data, registry.lookupdFlags()...); err != nil {
		return 0, err
	}
	// The list of all registrations is expensive, so the cheap list of topics is polled first, and
	// the time of the last request does not count.
	for _, n := range registry {
		if err := eventually(n.id+" lists all topics", n.listsAllTopics); err != nil {
			return 0, err
		}
	}
	var took time.Duration
	err = eventually("all channels are listed", func() error {
		took = time.Since(begun)
		return each(len(registry), len(registry), func(i int) error { return registry[i].listsAllChannels() })
	})
	return took.Seconds(), err
}

func (n *node) listsAllTopics() error {
	var v struct{ Topics []string }
	if err := getJSON(n.http, "/topics", &v); err != nil {
		return err
	}
	if len(v.Topics) != startupTopics {
		return fmt.Errorf("it lists %d", len(v.Topics))
	}
	return nil
}

func (n *node) listsAllChannels() error {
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
	if channels != startupTopics*startupChannels {
		return fmt.Errorf("%s lists %d", n.id, channels)
	}
	return nil
}
