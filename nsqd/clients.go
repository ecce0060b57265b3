package nsqd

import (
	"crypto/tls"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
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

// disconnectAll disconnects all clients. It returns when the commands already received have been
// processed, or after disconnectTimeout.
func (cs *clients) disconnectAll(why error) {
	cs.mu.Lock()
	all := slices.Collect(maps.Keys(cs.all))
	cs.mu.Unlock()
	for _, c := range all {
		c.disconnect(why)
	}
	late := time.After(disconnectTimeout)
	for _, c := range all {
		select {
		case <-c.done:
		case <-late:
			return
		}
	}
}

// producers returns the statistics of the clients that have published, sorted by address, or nil if
// there are none.
func (cs *clients) producers() []ClientStats {
	cs.mu.Lock()
	all := slices.Collect(maps.Keys(cs.all))
	cs.mu.Unlock()
	var producers []ClientStats
	for _, c := range all {
		if stats := c.stats(); len(stats.PubCounts) > 0 {
			c.mu.Lock()
			channel, consumer := c.info.channel, c.info.consumer
			c.mu.Unlock()
			if consumer != nil {
				channel.count(consumer, &stats)
			}
			producers = append(producers, stats)
		}
	}
	slices.SortFunc(producers, func(a, b ClientStats) int { return strings.Compare(a.RemoteAddress, b.RemoteAddress) })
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

// stats returns the client's statistics without the consumer's message counts, which Channel.count
// adds.
func (c *client) stats() ClientStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := &c.info
	stats := ClientStats{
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
		stats.Authed = true
		stats.AuthIdentity, stats.AuthIdentityURL = a.auth.Identity, a.auth.IdentityURL
	}
	for _, topic := range slices.Sorted(maps.Keys(a.published)) {
		stats.PubCounts = append(stats.PubCounts, PubCount{topic, a.published[topic]})
	}
	if a.tls != nil {
		stats.TLS = true
		stats.CipherSuite = tls.CipherSuiteName(a.tls.CipherSuite)
		stats.TLSVersion = strings.Replace(tls.VersionName(a.tls.Version), " ", "", 1) // upstream's format has no space
		stats.TLSNegotiatedProtocol = a.tls.NegotiatedProtocol
		stats.TLSNegotiatedProtocolIsMutual = true // as upstream: crypto/tls always reports true since ALPN
	}
	return stats
}
