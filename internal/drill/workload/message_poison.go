package workload

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/drill/history"
)

const (
	// poisonBody is the body of the message that the consumer always requeues.
	poisonBody = "poison"
	// diskBacklog is how many messages must be on disk before the consumer starts.
	diskBacklog = 1000
	// maxBacklog bounds the messages that are published to overflow the --mem-queue-size of an nsqd
	// that queues in memory.
	maxBacklog = 200_000

	// fairWithin is the longest acceptable time between two healthy messages.
	fairWithin = 2 * time.Second
	// starvedAfter is the time without a healthy message after which the consumer gives up.
	starvedAfter = 5 * time.Second
)

// Poison publishes a poison message to a new topic of nsqd, followed by a backlog that
// is at least partly on disk. It consumes with RDY 1, always requeues the poison message, and then
// deletes the topic. The probe is the longest wait for a healthy message. An error means
// that the scenario could not be set up or cleaned up.
func (w *Workload) Poison(ctx context.Context, nsqd string) (_ history.Probe, err error) {
	d, err := w.nsqd(nsqd)
	if err != nil {
		return history.Probe{}, err
	}
	topic := w.NewTopic()
	defer func() { err = errors.Join(err, w.DeleteTopic(context.WithoutCancel(ctx), nsqd, topic)) }()
	if !w.makeChannel(d, history.Op{Kind: history.CreateChannel, Client: w.rec.Client(), Topic: topic, Channel: ownChannel}) {
		return history.Probe{}, fmt.Errorf("create a channel of %s at %s: the request failed", topic, nsqd)
	}
	healthy, err := w.publishBacklog(ctx, d, topic)
	if err != nil {
		return history.Probe{}, fmt.Errorf("publish a backlog to %s: %w", nsqd, err)
	}
	return w.consumeBacklog(ctx, d, topic, healthy)
}

// publishBacklog returns the set of healthy bodies that it has published.
func (w *Workload) publishBacklog(ctx context.Context, d *daemon, topic string) (map[string]bool, error) {
	q, err := w.dialQueue(ctx, d.TCP, false, d.Shown.TLS)
	if err != nil {
		return nil, err
	}
	defer q.close()

	healthy := make(map[string]bool)
	for bodies := [][]byte{[]byte(poisonBody)}; len(healthy) < maxBacklog; bodies = nil {
		for range diskBacklog {
			body := strconv.Itoa(len(healthy))
			healthy[body] = true
			bodies = append(bodies, []byte(body))
		}
		command, err := nsq.MultiPublish(topic, bodies)
		if err != nil {
			return nil, err
		}
		if err := q.do(command); err != nil {
			return nil, err
		}

		stats, err := statsOf(ctx, d, topic)
		if err != nil {
			return nil, err
		}
		if len(stats) > 0 && len(stats[0].Channels) > 0 && stats[0].Channels[0].OnDisk >= diskBacklog {
			return healthy, nil
		}
	}
	return nil, fmt.Errorf("%d messages do not overflow --mem-queue-size", maxBacklog)
}

// consumeBacklog consumes until it has removed all bodies from missing, or starves.
func (w *Workload) consumeBacklog(ctx context.Context, d *daemon, topic string, missing map[string]bool) (history.Probe, error) {
	probe := history.Probe{Name: "longest wait for a healthy message", Delivery: true, Bound: fairWithin}
	consuming, giveUp := context.WithCancel(ctx)
	defer giveUp()
	q, err := w.dialQueue(consuming, d.TCP, true, d.Shown.TLS)
	if err != nil {
		return probe, fmt.Errorf("connect to %s: %w", d.Name, err)
	}
	defer q.close()
	if err := q.do(nsq.Subscribe(topic, ownChannel)); err != nil {
		return probe, fmt.Errorf("subscribe at %s: %w", d.Name, err)
	}

	starved := time.AfterFunc(starvedAfter, giveUp)
	defer starved.Stop()
	total := len(missing)
	requeues := 0
	last := w.rec.Now()
	for err = q.send(nsq.Ready(1)); err == nil && len(missing) > 0; {
		var m *nsq.Message
		if m, err = q.nextMessage(); err != nil {
			break
		}

		reply := nsq.Finish(m.ID)
		switch body := string(m.Body); {
		case body == poisonBody:
			requeues++
			reply = nsq.Requeue(m.ID, 0)
		case missing[body]:
			delete(missing, body)
			starved.Reset(starvedAfter)
			now := w.rec.Now()
			if now-last > probe.End-probe.Begin {
				probe.Begin, probe.End = last, now
			}
			last = now
		}
		err = q.send(reply)
	}

	if len(missing) > 0 {
		probe.Begin, probe.End = last, w.rec.Now()
		probe.Error = fmt.Sprintf("%d of %d healthy messages were not delivered; the poison message was delivered %d times",
			len(missing), total, requeues)
		if consuming.Err() == nil {
			probe.Error += ": " + err.Error()
		}
	}
	return probe, ctx.Err()
}
