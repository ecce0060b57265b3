package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

// changeInterval is the mean interval between a mutator's operations.
const changeInterval = 100 * time.Millisecond

// maxPending bounds the PENDING commands of a mutator's session. Each of them may commit at
// any later time, which doubles the linearizability search.
const maxPending = 4

// A mutator changes the few topics of the current generation concurrently with other mutators,
// both over HTTP and as a simulated nsqd. It uses a new nsqd identity in each generation.
type mutator struct {
	w      *Workload
	number int
	client int
	rng    *rand.Rand

	generation int
	serial     int // number of nsqd identities used so far
	session    *session
}

// mutableChannels are the channel names that mutators use.
var mutableChannels = []string{"c", "d"}

func (w *Workload) mutate(number int) {
	m := &mutator{w: w, number: number, client: w.rec.Client(), rng: w.rng(kindMutator, number), generation: -1}
	for ctxtime.Sleep(w.load, time.Duration(m.rng.Int64N(int64(2*changeInterval)))) {
		m.enter()
		m.act()
	}
	if m.session != nil { // keep its registrations for the final reads
		w.goRun(func() {
			m.session.keepAlive(w.run, time.Time{})
			m.session.close()
		})
	}
}

// enter opens a session for the current generation unless the mutator has one. m.session is
// nil if connecting fails.
func (m *mutator) enter() {
	now := m.w.names.generation(mutableGeneration)
	if m.session != nil && (m.generation != now || m.session.ended) {
		m.session.close()
		m.session = nil
	}
	m.generation = now
	if m.session == nil {
		m.serial++
		host := m.w.names.producer(fmt.Sprintf("x%d.", m.number), m.serial)
		m.session = m.w.connect(m.w.run, m.client, m.node(), host, stockTimeout)
	}
}

func (m *mutator) node() *daemon { return m.w.nodes[m.rng.IntN(len(m.w.nodes))] }

func (m *mutator) act() {
	topic := m.w.names.mutable(m.generation, m.rng)
	channel := mutableChannels[m.rng.IntN(len(mutableChannels))]
	dice := m.rng.IntN(100)
	asNSQD := m.session != nil && m.session.pending < maxPending
	switch {
	case dice < 30 && asNSQD:
		m.session.register(topic, m.oneOf("", channel))
	case dice < 45 && asNSQD:
		m.session.unregister(topic, m.oneOf("", channel))
	case dice < 60:
		m.post(history.CreateTopic, "/topic/create", topic, "")
	case dice < 75:
		m.post(history.CreateChannel, "/channel/create", topic, channel)
	case dice < 85:
		m.post(history.DeleteChannel, "/channel/delete", topic, channel)
	case dice < 92:
		m.post(history.DeleteTopic, "/topic/delete", topic, "")
	case asNSQD:
		m.tombstone(topic)
	}
}

func (m *mutator) oneOf(a, b string) string {
	if m.rng.IntN(2) == 0 {
		return a
	}
	return b
}

func (m *mutator) post(kind history.Kind, path, topic, channel string) {
	m.w.post(m.w.run, m.node(), path, history.Op{Kind: kind, Client: m.client, Topic: topic, Channel: channel}, "")
}

// tombstone tombstones the mutator's own nsqd and immediately looks up the topic, because
// random lookups would rarely observe the tombstone.
func (m *mutator) tombstone(topic string) {
	if !m.session.register(topic, "") {
		return
	}
	m.w.tombstone(m.w.run, m.client, m.node(), topic, m.session.producer)
	if !m.w.opts.Stock {
		m.w.lookup(m.w.run, m.client, m.node(), topic, true)
	}
}

// post sends an HTTP write to n, and records and returns the operation. more is appended to
// the query. If ctx is done first, the outcome is Unknown.
func (w *Workload) post(ctx context.Context, n *daemon, path string, op history.Op, more string) history.Op {
	path += "?topic=" + url.QueryEscape(op.Topic)
	if op.Channel != "" {
		path += "&channel=" + url.QueryEscape(op.Channel)
	}
	op.Node = n.Name
	op.Call = w.rec.Now()
	r, err := n.api.do(ctx, http.MethodPost, path+more, "")
	op.Return = w.rec.Now()
	setOutcome(&op, r, err)
	w.record(op)
	return op
}
