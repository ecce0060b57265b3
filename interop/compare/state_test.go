package compare

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"nsqraft/interop/internal/harness"
)

// A queueState is the entry of a topic or channel in /stats.
type queueState struct {
	Depth    int  `json:"depth"`
	InFlight int  `json:"in_flight_count"`
	Deferred int  `json:"deferred_count"`
	Messages int  `json:"message_count"`
	Requeues int  `json:"requeue_count"`
	Clients  int  `json:"client_count"`
	Paused   bool `json:"paused"`
	Copied   bool `json:"copied"`
}

// queues returns the topics and channels of an nsqd. filter is appended to the query of /stats.
func (d *daemon) queues(filter string) (map[queue]queueState, error) {
	var stats struct {
		Topics []struct {
			Name string `json:"topic_name"`
			queueState
			Channels []struct {
				Name string `json:"channel_name"`
				queueState
			}
		}
	}
	if err := harness.Get(d.http, "/stats?format=json&include_mem=false"+filter, &stats); err != nil {
		return nil, err
	}
	queues := make(map[queue]queueState)
	for _, t := range stats.Topics {
		queues[queue{d.Name, t.Name, ""}] = t.queueState
		for _, c := range t.Channels {
			queues[queue{d.Name, t.Name, c.Name}] = c.queueState
		}
	}
	return queues, nil
}

// A consumerState is the result of a consumer's connection so far.
type consumerState struct {
	connected bool
	received  []delivery
}

// A state is everything that a run observes of a system.
type state struct {
	queues    map[queue]queueState
	consumers map[queue]consumerState
	// delaysExpire is set if the state was observed after all deferred messages were due.
	delaysExpire bool
	// Both are empty while the nsqlookupd is stopped.
	listings []string       // the nsqlookupd's normalised responses
	listed   map[queue]bool // the channels in /channels; Daemon is lookupd
}

// observe returns the current state. It asks the nsqlookupd about the given topics.
func (s *system) observe(topics []string) (state, error) {
	st := state{queues: make(map[queue]queueState), consumers: make(map[queue]consumerState), listed: make(map[queue]bool)}
	for _, name := range nsqds {
		queues, err := s.daemons[name].queues("")
		if err != nil {
			return st, err
		}
		maps.Copy(st.queues, queues)
	}
	for q, c := range s.consumers {
		codes, err := c.send("")
		if err != nil {
			return st, fmt.Errorf("consumer of %v: %w", q, err)
		}
		if codes != "" {
			return st, fmt.Errorf("consumer of %v: unrequested response %s", q, codes)
		}
		st.consumers[q] = consumerState{c.connected(), slices.Clone(c.received)}
	}
	if !s.lookupdRuns() {
		return st, nil
	}
	return st, s.observeRegistry(&st, topics)
}

func (s *system) observeRegistry(st *state, topics []string) error {
	addr := s.daemons[lookupd].http
	list := func(request string, names []string) {
		names = slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, probePrefix) })
		st.listings = append(st.listings, fmt.Sprint(lookupd, " ", request, ": ", slices.Sorted(slices.Values(names))))
	}
	nsqdAt := map[string]string{s.daemons[nsqdA].http: nsqdA, s.daemons[nsqdB].http: nsqdB}

	names, err := harness.Names(addr, "/topics")
	if err != nil {
		return err
	}
	list("/topics", names)
	nodes, err := harness.NodesOf(addr)
	if err != nil {
		return err
	}
	for nodeAddr, node := range nodes {
		list("/nodes, topics of "+nsqdAt[nodeAddr], node.Topics)
	}
	for _, topic := range topics {
		query := "?topic=" + url.QueryEscape(topic)
		if names, err = harness.Names(addr, "/channels"+query); err != nil {
			return err
		}
		for _, name := range names {
			st.listed[queue{lookupd, topic, name}] = true
		}
		list("/channels of "+topic, names)

		a, err := harness.Request("GET", addr, "/lookup"+query+"&inspect=true", "") // the observer is no waiting consumer
		if err != nil {
			return err
		}
		if a.Status != http.StatusOK {
			list("/lookup of "+topic, []string{fmt.Sprint("status ", a.Status)})
			continue
		}
		lookup, err := a.Lookup()
		if err != nil {
			return err
		}
		var producers []string
		for _, p := range lookup.Producers {
			producers = append(producers, nsqdAt[p.Addr()])
		}
		list("/lookup of "+topic+", producers", producers)
		list("/lookup of "+topic+", channels", lookup.Channels)
	}
	slices.Sort(st.listings)
	return nil
}

// settled waits until an upstream system has completed an operation on the named daemon, and returns
// its state. With expire, it also waits until no message is deferred.
func (s *system) settled(name string, topics []string, expire bool) (st state, err error) {
	for _, nsqd := range nsqds {
		if name == nsqd || name == lookupd { // upstream's nsqds do not affect each other
			if err := s.daemons[nsqd].awaitIdle(expire); err != nil {
				return st, err
			}
		}
	}
	if err := s.alignEphemeralNames(name, topics); err != nil {
		return st, err
	}
	st, err = s.observe(topics)
	st.delaysExpire = expire
	return st, err
}

// awaitIdle waits until an upstream nsqd is idle and, with expire, has no deferred messages.
func (d *daemon) awaitIdle(expire bool) error {
	if err := await(stepTimeout, d.idle); err != nil || !expire {
		return err
	}
	if err := await(stepTimeout, func() error {
		queues, err := d.queues("")
		for q, qs := range queues {
			if qs.Deferred > 0 {
				return fmt.Errorf("%v has deferred messages", q)
			}
		}
		return err
	}); err != nil {
		return err
	}
	return await(stepTimeout, d.idle)
}

// sameNames reports whether two states have the same topics, channels and listings.
func (st state) sameNames(other state) bool {
	return slices.Equal(st.listings, other.listings) &&
		maps.EqualFunc(st.queues, other.queues, func(_, _ queueState) bool { return true })
}

// lines returns the state as sorted text.
func (st state) lines() []string {
	lines := slices.Clone(st.listings)
	for q, qs := range st.queues {
		lines = append(lines, fmt.Sprintf("%v: %+v", q, qs))
	}
	for q, c := range st.consumers {
		var received []string
		for _, d := range c.received {
			received = append(received, fmt.Sprintf("%s/%d", d.body, d.attempts))
		}
		slices.Sort(received)
		lines = append(lines, fmt.Sprintf("%v: consumer connected: %t, received (body/attempts): %v", q, c.connected, received))
	}
	slices.Sort(lines)
	return lines
}

// sortedQueues returns the keys of m. A topic precedes its channels.
func sortedQueues[V queueState | consumerState | bool](m map[queue]V) []queue {
	return slices.SortedFunc(maps.Keys(m), func(a, b queue) int { return strings.Compare(a.String(), b.String()) })
}
