package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/cluster"
	measured "nsqraft/internal/api/progress"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

const (
	lastReaders = 4 // concurrent readers per member
	lastTries   = 3
	// drainTimeout is the timeout for the queues to become empty.
	drainTimeout = 30 * time.Second
)

// LastReads records the final state that the checkers need. Call it after all faults have
// ended and while Run is still running, because registrations last only until Run ends.
//
// It first stops the load, so that nothing more is changed, published or looked up. It then
// makes a consistent and a default lookup of each topic on each member, and waits up to 30 s
// for the nsqds to deliver all messages. It continues after a failure and returns all errors.
func (w *Workload) LastReads(ctx context.Context) error {
	w.mu.Lock()
	state := w.state
	w.mu.Unlock()
	if state != running {
		return ErrNotRunning
	}
	<-w.started
	w.stopLoad()
	w.loading.Wait()
	var errs [2]error
	var both sync.WaitGroup
	both.Go(func() { errs[0] = w.lookUpAll(ctx) })
	both.Go(func() { errs[1] = w.drain(ctx) })
	both.Wait()
	return errors.Join(errs[:]...)
}

// A finalLookup is one of the final lookups.
type finalLookup struct {
	topic      string
	consistent bool
}

func (w *Workload) lookUpAll(ctx context.Context) error {
	topics := w.names.all()
	missed := make([]int, len(w.nodes))
	var readers sync.WaitGroup
	for i, n := range w.nodes {
		questions := make(chan finalLookup)
		var mu sync.Mutex
		for range lastReaders {
			readers.Go(func() {
				client := w.rec.Client()
				for q := range questions {
					if !w.lookUpLast(ctx, client, n, q) {
						mu.Lock()
						missed[i]++
						mu.Unlock()
					}
				}
			})
		}
		readers.Go(func() {
			defer close(questions)
			for _, topic := range topics {
				if !w.opts.Stock {
					questions <- finalLookup{topic, true}
				}
				questions <- finalLookup{topic, false}
			}
		})
	}
	readers.Wait()

	var errs []error
	for i, n := range w.nodes {
		if missed[i] > 0 {
			errs = append(errs, fmt.Errorf("%s did not answer %d of the final lookups (%d topics)", n.Name, missed[i], len(topics)))
		}
	}
	return errors.Join(errs...)
}

// lookUpLast makes a final lookup and reports whether it was answered. It retries, because an
// unanswered lookup gives the checkers no evidence.
func (w *Workload) lookUpLast(ctx context.Context, client int, n *daemon, q finalLookup) bool {
	for range lastTries {
		if ctx.Err() != nil {
			return false
		}
		if w.lookup(ctx, client, n, q.topic, q.consistent) {
			return true
		}
		ctxtime.Sleep(ctx, 100*time.Millisecond)
	}
	return false
}

// drain waits until all messages on all nsqds are delivered and finished.
func (w *Workload) drain(ctx context.Context) error {
	if w.opts.Messages == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, w.limit(drainTimeout))
	defer cancel()
	errs := make([]error, len(w.nsqds))
	var all sync.WaitGroup
	unnamed := w.unnamedHolders(ctx)
	defer closeIdle(unnamed)
	for _, n := range unnamed {
		all.Go(func() {
			// This host may be unable to reach the nsqd. Backlog reports that, and what remains there.
			if _, err := w.backlog(ctx, n); err == nil {
				w.awaitEmpty(ctx, n) // Backlog also reports the messages that remain after a timeout
			}
		})
	}
	for i, n := range w.nsqds {
		all.Go(func() {
			if err := w.awaitEmpty(ctx, n); err != nil {
				errs[i] = fmt.Errorf("%s: %w", n.Name, err)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

func (w *Workload) awaitEmpty(ctx context.Context, n *daemon) error {
	for {
		left, err := w.backlog(ctx, n)
		if err == nil && left == 0 {
			return nil
		}
		if !ctxtime.Sleep(ctx, 100*time.Millisecond) {
			if err == nil {
				err = fmt.Errorf("%d messages are still to be delivered or finished", left)
			}
			return err
		}
	}
}

// backlog returns the number of queued, in-flight and deferred messages in n's message topic
// and its channels.
func (w *Workload) backlog(ctx context.Context, n *daemon) (int, error) {
	topics, err := statsOf(ctx, n, w.names.messages())
	left := 0
	for _, t := range topics {
		left += t.Depth
		for _, c := range t.Channels {
			left += c.Depth + c.InFlight + c.Deferred
		}
	}
	return left, err
}

// Backlog returns what each nsqd still has to deliver on each channel of the message topic. It
// includes the replicas that the environment does not name. An nsqd whose statistics cannot be read,
// or whose copies wait for a failover, has an entry with that error.
func (w *Workload) Backlog(ctx context.Context) (all []history.Backlog) {
	if w.opts.Messages == 0 {
		return nil
	}
	unnamed := w.unnamedHolders(ctx)
	defer closeIdle(unnamed)
	for _, n := range slices.Concat(w.nsqds, unnamed) {
		topics, err := statsOf(ctx, n, w.names.messages())
		if err == nil {
			err = w.awaitedFailover(ctx, n)
		}
		if err != nil {
			all = append(all, history.Backlog{Node: n.Name, Error: err.Error()})
		}
		for _, t := range topics {
			for _, c := range t.Channels {
				all = append(all, history.Backlog{Node: n.Name, Topic: t.Name, Channel: c.Name,
					Messages: t.Depth + c.Depth + c.InFlight + c.Deferred})
			}
		}
	}
	return all
}

// Held returns the backlog that an nsqd reports for each channel of the message topic. A message that
// is moving from the topic to its channels is not counted.
func (w *Workload) Held(ctx context.Context, nsqd string) (all []history.Held, err error) {
	at := w.rec.Now()
	n, err := w.nsqd(nsqd)
	if err != nil {
		return nil, err
	}
	stats, err := queueStatsOf(ctx, n, w.names.messages())
	w.noteReplica(stats.Copies.Keeper)
	for _, t := range stats.Topics {
		for _, c := range t.Channels {
			queued, onDisk := t.Depth+c.Depth, t.OnDisk+c.OnDisk
			all = append(all, history.Held{At: at, Node: nsqd, Topic: t.Name, Channel: c.Name,
				Messages: queued - onDisk + c.InFlight + c.Deferred, OnDisk: onDisk, Queued: queued, InSync: stats.Copies.Complete})
		}
	}
	return all, err
}

// Problems are the health problems that an nsqd still reports for a while after their cause has ended.
type Problems struct {
	CrashLoop        bool
	RefusedPublishes bool // for lack of a replica
}

// Problems returns the current problems of an nsqd, or none if it does not respond.
func (w *Workload) Problems(ctx context.Context, nsqd string) Problems {
	n, err := w.nsqd(nsqd)
	if err != nil {
		return Problems{}
	}
	stats, _ := queueStatsOf(ctx, n, w.names.messages()) // zero after an error
	refused, _ := stats.Refusals.PublishProblem(measured.NotReplicated)
	return Problems{CrashLoop: stats.Crashes.Looping(), RefusedPublishes: refused}
}

// StartTime returns the Unix time at which an nsqd started, according to its own clock.
func (w *Workload) StartTime(ctx context.Context, nsqd string) (int64, error) {
	n, err := w.nsqd(nsqd)
	if err != nil {
		return 0, err
	}
	var info wire.Info
	r, err := n.api.do(ctx, http.MethodGet, "/info", "")
	if err == nil && r.Status != http.StatusOK {
		err = fmt.Errorf("status %d", r.Status)
	}
	if err == nil {
		err = json.Unmarshal(r.Body, &info)
	}
	if err != nil {
		return 0, fmt.Errorf("get /info of %s: %w", nsqd, err)
	}
	return info.StartTime, nil
}

// topicStats holds the used fields of a topic in nsqd's /stats.
type topicStats struct {
	Name     string `json:"topic_name"`
	Depth    int    `json:"depth"`
	OnDisk   int    `json:"backend_depth"`
	Channels []struct {
		Name     string `json:"channel_name"`
		Depth    int    `json:"depth"`
		OnDisk   int    `json:"backend_depth"`
		InFlight int    `json:"in_flight_count"`
		Deferred int    `json:"deferred_count"`
	} `json:"channels"`
}

// queueStats holds the used fields of nsqd's /stats.
type queueStats struct {
	Topics []topicStats      `json:"topics"`
	Copies cluster.OwnCopies `json:"copies"` // zero without replication

	Refusals measured.Refusals `json:"refusals"`
	Crashes  measured.Crashes  `json:"crashes"`

	Untrusted []cluster.UntrustedLookupd `json:"untrusted_lookupds"`
}

// statsOf returns an nsqd's statistics of topic, or none if it does not have the topic.
func statsOf(ctx context.Context, n *daemon, topic string) ([]topicStats, error) {
	stats, err := queueStatsOf(ctx, n, topic)
	return stats.Topics, err
}

// queueStatsOf is like statsOf, and also returns the state of the nsqd's replication.
func queueStatsOf(ctx context.Context, n *daemon, topic string) (queueStats, error) {
	var stats queueStats
	if err := n.api.getJSON(ctx, "/stats?format=json&include_clients=false&topic="+url.QueryEscape(topic), maxBody, &stats); err != nil {
		return queueStats{}, fmt.Errorf("/stats: %w", err)
	}
	return stats, nil
}
