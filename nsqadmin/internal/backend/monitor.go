package backend

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
)

// firstWait is how long after startup requests may wait for the daemons' first responses.
const firstWait = 2 * time.Second

// A monitor provides the Views of the cluster and the current nsqlookupd addresses. It is safe
// for concurrent use.
type monitor struct {
	poller *clusterinfo.Poller
	opened time.Time

	addresses   atomic.Pointer[[]string] // of the nsqlookupds; may be set over HTTP
	refreshedAt atomic.Int64             // when mayRefresh last returned true, in Unix nanoseconds
}

// newMonitor returns a monitor for the daemons that c names. The caller runs its poller.
func newMonitor(c Config) *monitor {
	m := &monitor{opened: time.Now(), poller: clusterinfo.NewPoller(c.Client, clusterinfo.PollerOptions{
		Lookupds: c.Lookupds,
		NSQDs:    c.NSQDs,
		Interval: c.PollInterval,
		Timeout:  c.MinTimeout, // 0 selects the default
	}, c.Log.Named("poller"))}
	addresses := slices.Clone(c.Lookupds)
	m.addresses.Store(&addresses)
	return m
}

// Lookupds returns the HTTP addresses of the nsqlookupds. The caller must not modify them.
func (m *monitor) Lookupds() []string { return *m.addresses.Load() }

// setLookupds replaces the polled nsqlookupds. It takes ownership of addresses.
func (m *monitor) setLookupds(addresses []string) {
	m.addresses.Store(&addresses)
	m.poller.SetLookupds(addresses)
}

// Changed returns a channel that is closed when a newer View exists.
func (m *monitor) Changed() <-chan struct{} { return m.poller.Changed() }

// View returns the newest View.
func (m *monitor) View() *clusterinfo.View { return m.poller.View() }

// FirstView returns the newest View. Until firstWait after startup, it first waits for every
// daemon to be polled once.
func (m *monitor) FirstView(ctx context.Context) *clusterinfo.View {
	ctx, cancel := context.WithDeadline(ctx, m.opened.Add(firstWait))
	defer cancel()
	for {
		changed := m.poller.Changed()
		v := m.View()
		if allPolled(v) || ctx.Err() != nil {
			return v
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// Starting reports whether requests still wait for the daemons' first responses: v lacks some, and
// firstWait has not passed since startup.
func (m *monitor) Starting(v *clusterinfo.View) bool {
	return !allPolled(v) && time.Since(m.opened) < firstWait
}

// allPolled reports whether every daemon in v has been polled once.
func allPolled(v *clusterinfo.View) bool {
	for _, l := range v.Lookupds {
		if l.AnsweredAt.IsZero() && l.Err == nil {
			return false
		}
	}
	for _, n := range v.Nodes {
		if n.StatsAt.IsZero() && n.Err == nil {
			return false
		}
	}
	return !v.At.IsZero()
}

// HasResponded reports whether n has ever returned its statistics.
func HasResponded(n *clusterinfo.Node) bool { return !n.StatsAt.IsZero() }

var errNoAnswer = errors.New("no daemon has responded yet")

// Current returns the newest View and a warning about daemons that do not respond. It returns a
// 502 error if no data is available at all.
func (m *monitor) Current(r *http.Request) (*clusterinfo.View, string, error) {
	v := m.FirstView(r.Context())
	warnings, answered := DaemonWarnings(v)
	known := len(v.Nodes) > 0
	if len(v.Lookupds) == 0 { // the nsqds are only configured addresses until one has responded
		known = slices.ContainsFunc(v.Nodes, HasResponded)
	}
	if !answered && !known {
		if len(warnings) == 0 {
			warnings = []string{errNoAnswer.Error()}
		}
		return nil, "", UpstreamError(warnings)
	}
	return v, WarningOf(warnings), nil
}

// ViewWith is like Current, but requires the View to contain topic and, unless it is empty,
// channel. Otherwise the error is 404.
func (m *monitor) ViewWith(r *http.Request, topic, channel string) (*clusterinfo.View, string, error) {
	v, message, err := m.Current(r)
	if err != nil {
		return nil, "", err
	}
	a := &Action{Topic: topic, Channel: channel}
	about := aTopic
	if channel != "" {
		about = aChannel
	}
	outdated := checkExists(v, a, about) != nil || awaitsFirstPoll(v.Topic(topic)) // the name may be newer than the View
	if outdated && wire.ValidTopic(topic) && m.mayRefresh() {
		m.Refresh(r.Context(), topic)
		v = m.View()
	}
	return v, message, checkExists(v, a, about)
}

// awaitsFirstPoll reports whether t has nsqds, and none has been polled yet.
func awaitsFirstPoll(t *clusterinfo.Topic) bool {
	polled := func(on *clusterinfo.TopicOnNode) bool { return HasResponded(on.Node) || on.Node.Err != nil }
	return !t.Inactive() && !slices.ContainsFunc(t.Nodes, polled)
}

// mayRefresh reports whether the daemons may be polled now to look for a missing topic or channel.
// It returns true at most once per second.
func (m *monitor) mayRefresh() bool {
	now := time.Now().UnixNano()
	last := m.refreshedAt.Load()
	return now-last > int64(refreshWait) && m.refreshedAt.CompareAndSwap(last, now)
}

// Refresh waits up to refreshWait for the View to show a change just made to topic. topic is ""
// if the change did not concern a topic.
func (m *monitor) Refresh(ctx context.Context, topic string) {
	ctx, cancel := context.WithTimeout(ctx, refreshWait)
	defer cancel()
	var changed []string
	if topic != "" {
		changed = append(changed, topic)
	}
	m.poller.Refresh(ctx, changed...) // an error only means that the wait timed out
}
