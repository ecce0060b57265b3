package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

const (
	// newTopicCount topics start newTopicInterval apart. The faults begin before the last one starts.
	newTopicCount    = 3
	newTopicInterval = 600 * time.Millisecond
	// newTopicPace is the time between two calls of a new topic's publisher.
	newTopicPace = 150 * time.Millisecond

	// emptyFor is how long the channels must stay empty. A new channel is also empty until it has
	// received the topic's earlier messages.
	emptyFor = 3 * time.Second
)

// pollIntervals has the channels of a new topic, with the lookup interval of each one's consumer. The
// consumers find the topic before, during and after the faults.
var pollIntervals = map[string]time.Duration{"early": 300 * time.Millisecond, "later": 2 * time.Second, "last": 5 * time.Second}

// ConsumeNewTopics starts consumers of topics that do not exist, publishes to those topics on every
// nsqd, and meanwhile calls faults. It then waits until the consumers have emptied their channels, and
// deletes the topics. An error means that the scenario did not complete.
func (w *Workload) ConsumeNewTopics(ctx context.Context, faults func() error) error {
	var topics []string
	var polling, consuming sync.WaitGroup
	done := make(chan struct{})
	for range newTopicCount {
		topic := w.NewTopic()
		topics = append(topics, topic)
		for channel, interval := range pollIntervals {
			polling.Add(1)
			consuming.Go(func() {
				defer w.startGoNSQ(topic, channel, interval)()
				polling.Done()
				<-done
			})
		}
	}
	polling.Wait()
	poll := history.Op{Kind: history.Poll, Call: w.rec.Now(), Outcome: history.Done}
	poll.Return = poll.Call

	err := w.publishNewTopics(ctx, topics, faults)
	if err == nil {
		err = w.awaitChannels(ctx, topics, true)
	}
	close(done)
	consuming.Wait()
	if err != nil {
		poll.Outcome, poll.Error = history.Unknown, err.Error()
	}

	for _, poll.Topic = range topics {
		for _, n := range w.nsqds {
			poll.Node = n.Name
			for poll.Channel = range pollIntervals {
				w.rec.Op(poll)
			}
			if poll.Outcome == history.Done {
				err = errors.Join(err, w.DeleteTopic(ctx, n.Name, poll.Topic))
			}
		}
	}
	return err
}

// publishNewTopics publishes until faults has returned and every nsqd has all channels.
func (w *Workload) publishNewTopics(ctx context.Context, topics []string, faults func() error) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()

	for i, topic := range topics {
		for _, n := range w.nsqds {
			p := w.newPublisher(n, topic, n.Name+"a-"+topic)
			running.Go(func() { p.run(ctx, time.Duration(i)*newTopicInterval, newTopicPace, i%2 == 0) })
		}
	}
	ctxtime.Sleep(ctx, newTopicInterval*3/2)
	if err := faults(); err != nil {
		return err
	}
	return w.awaitChannels(ctx, topics, false)
}

// awaitChannels waits until every nsqd has all channels of topics and, if empty is true, they have been
// empty for emptyFor.
func (w *Workload) awaitChannels(ctx context.Context, topics []string, empty bool) error {
	since := time.Now()
	return retry(ctx, w.limit(drainTimeout), func() error {
		queued, err := w.queuedInChannels(ctx, topics)
		switch {
		case err == nil && !empty:
			return nil
		case err != nil || queued > 0:
			since = time.Now()
		case time.Since(since) >= emptyFor:
			return nil
		}
		return cmp.Or(err, fmt.Errorf("the channels of the new topics did not stay empty; they have %d messages", queued))
	})
}

// queuedInChannels returns the number of unfinished messages in topics and their channels, or an error if an
// nsqd lacks one of the channels.
func (w *Workload) queuedInChannels(ctx context.Context, topics []string) (queued int, err error) {
	for _, n := range w.nsqds {
		for _, topic := range topics {
			stats, err := statsOf(ctx, n, topic)
			if err != nil {
				return 0, fmt.Errorf("%s: %w", n.Name, err)
			}
			if len(stats) == 0 || len(stats[0].Channels) < len(pollIntervals) {
				return 0, fmt.Errorf("%s lacks a channel of %s", n.Name, topic)
			}
			queued += stats[0].Depth
			for _, c := range stats[0].Channels {
				queued += c.Depth + c.InFlight + c.Deferred
			}
		}
	}
	return queued, nil
}
