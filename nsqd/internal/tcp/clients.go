package tcp

import (
	"crypto/tls"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/api/stats"
)

// clients is the set of connected TCP clients. The zero value is empty.
type clients struct {
	mu  sync.Mutex
	all map[*client]struct{}
}

func (cs *clients) add(c *client) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.all == nil {
		cs.all = make(map[*client]struct{})
	}
	cs.all[c] = struct{}{}
}

func (cs *clients) remove(c *client) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.all, c)
}

// shutDownClients disconnects the clients. It returns when the commands already received have been
// processed, or after timeout.
func shutDownClients(all []*client, timeout time.Duration) {
	for _, c := range all {
		c.shutDown()
	}
	awaitClients(all, timeout, func(c *client) <-chan struct{} { return c.done })
}

// awaitClosed returns when the clients have ended, or after timeout.
func (cs *clients) awaitClosed(timeout time.Duration) {
	awaitClients(cs.list(), timeout, func(c *client) <-chan struct{} { return c.closed })
}

// awaitClients waits until the event of each client has occurred, or the timeout has passed.
func awaitClients(all []*client, timeout time.Duration, event func(*client) <-chan struct{}) {
	late := time.After(timeout)
	for _, c := range all {
		select {
		case <-event(c):
		case <-late:
			return
		}
	}
}

// producers implements Server.Producers.
func (cs *clients) producers() []stats.Client {
	cs.mu.Lock()
	all := slices.Collect(maps.Keys(cs.all))
	cs.mu.Unlock()
	var producers []stats.Client
	for _, c := range all {
		if stats := c.stats(); len(stats.PubCounts) > 0 {
			c.mu.Lock()
			consumer := c.info.consumer
			c.mu.Unlock()
			if consumer != nil {
				consumer.AddCounts(&stats)
			}
			producers = append(producers, stats)
		}
	}
	slices.SortFunc(producers, func(a, b stats.Client) int { return strings.Compare(a.RemoteAddress, b.RemoteAddress) })
	return producers
}

// countPublished counts n messages published to the topic.
func (c *client) countPublished(topic string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.info.published == nil {
		c.info.published = make(map[string]uint64)
	}
	c.info.published[topic] += uint64(n)
}

// stats returns the client's statistics without the consumer's message counts, which
// Consumer.AddCounts adds.
func (c *client) stats() stats.Client {
	c.mu.Lock()
	defer c.mu.Unlock()

	a := &c.info
	result := stats.Client{
		ClientID:       a.id,
		Hostname:       a.hostname,
		Version:        "V2",
		RemoteAddress:  c.conn.RemoteAddr().String(),
		State:          int32(a.state),
		ConnectTime:    c.connected.Unix(),
		SampleRate:     a.sampleRate,
		Deflate:        a.deflate,
		Snappy:         a.snappy,
		UserAgent:      a.agent,
		TopologyZone:   a.zone,
		TopologyRegion: a.region,
	}

	if a.auth != nil {
		result.Authed = true
		result.AuthIdentity, result.AuthIdentityURL = a.auth.Identity, a.auth.IdentityURL
	}
	for _, topic := range slices.Sorted(maps.Keys(a.published)) {
		result.PubCounts = append(result.PubCounts, stats.PubCount{Topic: topic, Count: a.published[topic]})
	}

	if a.tls != nil {
		result.TLS = true
		result.CipherSuite = tls.CipherSuiteName(a.tls.CipherSuite)
		result.TLSVersion = strings.Replace(tls.VersionName(a.tls.Version), " ", "", 1) // upstream's format has no space
		result.TLSNegotiatedProtocol = a.tls.NegotiatedProtocol
		result.TLSNegotiatedProtocolIsMutual = true // as upstream: crypto/tls always reports true since ALPN
	}
	return result
}

// list returns the connected clients.
func (cs *clients) list() []*client {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return slices.Collect(maps.Keys(cs.all))
}
