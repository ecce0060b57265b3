package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
)

// An archive runs one recorder for each topic.
type archive struct {
	// Read-only.
	opts *options
	log  hclog.Logger

	// Owned by run.
	recorders map[string]*recorder // nil: this topic cannot be recorded

	recording sync.WaitGroup
	mu        sync.Mutex
	failed    error // error of a recorder that could not write its messages at shutdown
}

func newArchive(o *options, log hclog.Logger) *archive {
	return &archive{opts: o, log: log, recorders: make(map[string]*recorder)}
}

// run archives topics until ctx is canceled. It returns an error if startup fails or if
// messages could not be written at shutdown.
func (a *archive) run(ctx context.Context, hup <-chan os.Signal) error {
	ctx, cancel := context.WithCancel(ctx)
	defer a.recording.Wait()
	defer cancel()
	for _, topic := range a.opts.topics {
		if !a.opts.wanted(topic) {
			a.log.Warn("skipping a topic that does not match --topic-pattern", "topic", topic, "pattern", a.opts.topicPattern)
			continue
		}
		if err := a.add(ctx, topic); err != nil {
			return err
		}
	}
	topics := make(chan []string)
	if len(a.opts.topics) == 0 {
		a.recording.Go(func() { a.poll(ctx, topics) })
	}
	for {
		select {
		case names := <-topics:
			a.addAll(ctx, names)
		case <-hup:
			for _, r := range a.recorders {
				if r != nil {
					r.reopenFile()
				}
			}
		case <-ctx.Done():
			a.recording.Wait()
			return a.failed
		}
	}
}

// poll sends the nsqlookupds' topic list to topics, at the start and at each --topic-refresh, until
// ctx is canceled.
//
// A blocking query would find a topic too early. The archive would become its first channel and take
// the backlog from consumers that start later, and it would keep every short-lived ephemeral topic alive.
func (a *archive) poll(ctx context.Context, topics chan<- []string) {
	refresh := time.NewTicker(a.opts.topicRefresh)
	defer refresh.Stop()
	for {
		names, err := a.opts.source.Client().PollTopics(ctx, a.opts.source.Lookupds, a.opts.topicPattern, a.opts.channel)
		if _, partial := errors.AsType[*clusterinfo.PartialError](err); err != nil && !partial && ctx.Err() == nil {
			a.log.Error("cannot get the list of topics from nsqlookupd", "err", err)
		}

		select {
		case topics <- names:
		case <-ctx.Done():
			return
		}
		select {
		case <-refresh.C:
		case <-ctx.Done():
			return
		}
	}
}

// addAll starts a recorder for each wanted topic that has none. Recorders of unregistered
// topics keep running, because an nsqd may still have queued messages for them.
func (a *archive) addAll(ctx context.Context, topics []string) {
	for _, topic := range topics {
		if _, ok := a.recorders[topic]; ok || !wire.ValidTopic(topic) || !a.opts.wanted(topic) {
			continue
		}
		a.recorders[topic] = nil
		if err := a.add(ctx, topic); err != nil {
			a.log.Error("cannot start archiving a topic", "topic", topic, "err", err)
		}
	}
}

// add starts a recorder and a consumer for topic.
func (a *archive) add(ctx context.Context, topic string) error {
	r, err := newRecorder(a.opts, topic, a.log)
	if err != nil {
		return err
	}
	c, err := a.opts.source.Start(topic, a.opts.channel, r, 1)
	if err != nil {
		return err
	}
	a.recorders[topic] = r
	stopped := make(chan struct{})
	a.recording.Go(func() {
		defer close(stopped)
		<-ctx.Done()
		c.Stop()
	})
	a.recording.Go(func() {
		if err := r.run(c, ctx.Done(), stopped); err != nil {
			a.mu.Lock()
			a.failed = fmt.Errorf("cannot write the files of topic %s at shutdown; the unwritten messages remain in nsqd: %w", topic, err)
			a.mu.Unlock()
		}
	})
	return nil
}

// A clientLog forwards the log lines of go-nsq and package consume to a Logger, at the level
// that each line starts with.
type clientLog struct{ hclog.Logger }

// Write implements io.Writer for package log, which writes one line per call.
func (l *clientLog) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	word, rest, _ := strings.Cut(text, " ")
	levels := map[string]hclog.Level{
		"DBG": hclog.Debug, "INF": hclog.Info, "WRN": hclog.Warn, "ERR": hclog.Error,
		"DEBUG:": hclog.Debug, "INFO:": hclog.Info, "WARNING:": hclog.Warn, "ERROR:": hclog.Error,
	}
	if level, ok := levels[word]; ok {
		l.Log(level, strings.TrimSpace(rest))
	} else {
		l.Info(text)
	}
	return len(line), nil
}
