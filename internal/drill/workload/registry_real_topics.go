package workload

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

// listedWithin is the timeout for all members to list a new topic.
const listedWithin = 5 * time.Second

// MakeTopics creates n topics on a real nsqd, and returns their names once all members list a
// producer for each. Nothing is published to them.
func (w *Workload) MakeTopics(ctx context.Context, nsqd string, n int) ([]string, error) {
	d, err := w.nsqd(nsqd)
	if err != nil {
		return nil, err
	}

	number := w.made.Add(1)
	client := w.rec.Client()
	var topics []string
	for i := range n {
		topic := w.names.use(fmt.Sprintf("%sm%d.%d", w.names.tag, number, i))
		if err := w.change(ctx, client, d, history.CreateTopic, topic); err != nil {
			return nil, err
		}
		topics = append(topics, topic)
	}

	within, cancel := context.WithTimeout(ctx, listedWithin)
	defer cancel()
	for _, topic := range topics {
		for _, node := range w.nodes {
			if err := w.AwaitProducers(within, node.Name, topic, func(listed []string) bool { return len(listed) > 0 }); err != nil {
				return nil, fmt.Errorf("wait for a new topic of %s: %w", nsqd, err)
			}
		}
	}
	return topics, nil
}

// DeleteTopic deletes a topic on a real nsqd.
func (w *Workload) DeleteTopic(ctx context.Context, nsqd, topic string) error {
	d, err := w.nsqd(nsqd)
	if err != nil {
		return err
	}
	return w.change(ctx, w.rec.Client(), d, history.DeleteTopic, topic)
}

// Look repeatedly looks up topics on all members for d, and records the lookups.
func (w *Workload) Look(ctx context.Context, topics []string, d time.Duration) error {
	client := w.rec.Client()
	for end := time.Now().Add(d); time.Now().Before(end); {
		for _, topic := range topics {
			for _, node := range w.nodes {
				w.lookup(ctx, client, node, topic, false)
			}
		}
		if !ctxtime.Sleep(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

func (w *Workload) nsqd(name string) (*daemon, error) {
	i := slices.IndexFunc(w.nsqds, func(n *daemon) bool { return n.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("unknown nsqd %s", name)
	}
	return w.nsqds[i], nil
}

// change creates or deletes a topic on an nsqd. It returns an error unless the nsqd confirms
// the change.
func (w *Workload) change(ctx context.Context, client int, d *daemon, kind history.Kind, topic string) error {
	path := map[history.Kind]string{history.CreateTopic: "/topic/create", history.DeleteTopic: "/topic/delete"}[kind]
	w.names.useOnNSQD(topic)
	op := w.post(ctx, d, path, history.Op{Kind: kind, Client: client, Topic: topic}, "")
	if op.Outcome != history.Done || op.Status != http.StatusOK {
		return fmt.Errorf("%s %s at %s: status %d %s", kind, topic, d.Name, op.Status, op.Error)
	}
	return nil
}
