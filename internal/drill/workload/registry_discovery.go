package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

// probeInterval is the pause between two lookups of AwaitProducers.
const probeInterval = 20 * time.Millisecond

// NewTopic returns an unused topic name, which the last reads and Remove will include.
func (w *Workload) NewTopic() string {
	return w.names.use(fmt.Sprintf("%sp%d", w.names.tag, w.made.Add(1)))
}

// CreateTopic creates a topic on a real nsqd. It does not wait for the members.
func (w *Workload) CreateTopic(ctx context.Context, nsqd, topic string) error {
	d, err := w.nsqd(nsqd)
	if err != nil {
		return err
	}
	return w.change(ctx, w.rec.Client(), d, history.CreateTopic, topic)
}

// SetLookupds replaces the nsqlookupd addresses of a real nsqd with those of the named members,
// until the nsqd restarts.
func (w *Workload) SetLookupds(ctx context.Context, nsqd string, members ...string) error {
	d, err := w.nsqd(nsqd)
	if err != nil {
		return err
	}
	addresses := []string{}
	for _, n := range w.nodes {
		if slices.Contains(members, n.Name) {
			addresses = append(addresses, n.TCP)
		}
	}
	body, _ := json.Marshal(addresses) // encoding strings cannot fail
	r, err := d.api.do(ctx, http.MethodPut, "/config/nsqlookupd_tcp_addresses", string(body))
	if err != nil {
		return fmt.Errorf("set the nsqlookupds of %s: %w", nsqd, err)
	}
	if r.Status != http.StatusOK {
		return fmt.Errorf("set the nsqlookupds of %s: status %d", nsqd, r.Status)
	}
	return nil
}

// StartProducer starts a simulated upstream nsqd at a new address, which registers topic
// with all members. It returns that address and a function that stops the nsqd and waits for
// it. With reconnect, the nsqd replaces a lost connection at once, as nsqraft's does.
func (w *Workload) StartProducer(ctx context.Context, topic string, reconnect bool) (address string, stop func()) {
	number := int(w.made.Add(1))
	here, cancel := context.WithCancel(ctx)
	n := &simulated{w: w, here: here, host: w.names.producer("p", number), nodes: w.nodes,
		names: []registration{{topic: topic}}, rng: w.rng(kindProbe, number)}
	done := make(chan struct{})
	if !w.goRun(func() {
		defer close(done)
		defer context.AfterFunc(w.run, cancel)()
		n.start(!reconnect)
	}) {
		close(done)
	}
	return producerName(n.host), func() { cancel(); <-done }
}

// AwaitProducers repeats a default lookup of topic at one member until want accepts the
// addresses, which are in the listed order. If ctx ends first, the error describes the last answer.
func (w *Workload) AwaitProducers(ctx context.Context, member, topic string, want func([]string) bool) error {
	n, err := w.member(member)
	if err != nil {
		return err
	}
	var last error
	for {
		listed, err := listing(ctx, n, topic)
		switch {
		case err == nil && want(listed):
			return nil
		case err == nil:
			last = fmt.Errorf("%s lists %v for %s", member, listed, topic)
		case last == nil || ctx.Err() == nil:
			last = fmt.Errorf("look up %s at %s: %w", topic, member, err)
		}
		if !ctxtime.Sleep(ctx, probeInterval) {
			return last
		}
	}
}

func (w *Workload) member(name string) (*daemon, error) {
	i := slices.IndexFunc(w.nodes, func(n *daemon) bool { return n.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("unknown member %s", name)
	}
	return w.nodes[i], nil
}

// listing returns the producers of topic at n, without recording the lookup.
func listing(ctx context.Context, n *daemon, topic string) ([]string, error) {
	r, err := n.api.do(ctx, http.MethodGet, "/lookup?topic="+url.QueryEscape(topic), "")
	if err != nil {
		return nil, err
	}
	if r.Status != http.StatusOK && r.Status != http.StatusNotFound {
		return nil, fmt.Errorf("status %d", r.Status)
	}
	answer, err := readAnswerInOrder(r)
	if err != nil {
		return nil, err
	}
	return answer.Producers, nil
}
