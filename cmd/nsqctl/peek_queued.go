package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/nsqio/go-nsq"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/wire"
)

// peekQueued prints queued messages, oldest first, without consuming them. It reads channel,
// or the topic itself if channel is empty.
func (p *program) peekQueued(ctx context.Context, l *tailOptions, channel string) error {
	switch {
	case !wire.ValidTopic(l.topic):
		return invalidName("topic", l.topic)
	case channel != "" && !wire.ValidChannel(channel):
		return invalidName("channel", channel)
	}
	v, err := p.view(ctx)
	if err != nil {
		return err
	}
	t := v.Topic(l.topic)
	if t == nil {
		return &failure{exitFailed, fmt.Errorf("there is no topic %s", l.topic), ""}
	}
	found, errs := p.fetchQueued(ctx, t, channel, l.most)
	slices.SortFunc(found, func(a, b *nsq.Message) int { return cmp.Compare(a.Timestamp, b.Timestamp) })
	show := &messagePrinter{l: l, json: p.console.output == "json", terminal: render.IsTerminal(p.console.stdout), text: &render.Writer{Coloured: p.console.coloured()}, out: p.console.stdout, end: func() {}}
	for _, m := range found[:min(len(found), l.most)] {
		show.HandleMessage(m)
	}
	if _, err := show.result(); err != nil {
		return fmt.Errorf("write to stdout: %w", err)
	}
	if len(found) == 0 && errs == nil {
		where := l.topic
		if channel != "" {
			where += "/" + channel
		}
		p.console.note("no messages are queued in %s", where)
	}
	if errs != nil {
		return &failure{exitPartial, fmt.Errorf("the output is incomplete: %w", errs), ""}
	}
	return nil
}

// fetchQueued fetches up to most queued messages from each nsqd that has t.
func (p *program) fetchQueued(ctx context.Context, t *clusterinfo.Topic, channel string, most int) (found []*nsq.Message, failed error) {
	var mu sync.Mutex
	forEachConcurrently(len(t.Nodes), func(i int) {
		n := t.Nodes[i].Node
		messages, err := p.daemons.client.Messages(ctx, n.Address, t.Name, channel, most)
		mu.Lock()
		defer mu.Unlock()
		failed = errors.Join(failed, err)
		for _, m := range messages {
			shown := &nsq.Message{Timestamp: m.Timestamp, Attempts: m.Attempts, Body: m.Body, NSQDAddress: n.TCPAddress()}
			copy(shown.ID[:], m.ID)
			found = append(found, shown)
		}
	})
	return found, failed
}
