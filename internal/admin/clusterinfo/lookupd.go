package clusterinfo

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
)

// A Producer is an nsqd as nsqlookupds list it.
type Producer struct {
	// RemoteAddresses has one "lookupd address/remote address" for each nsqlookupd that lists the nsqd, sorted.
	RemoteAddresses  []string        `json:"remote_addresses"`
	Hostname         string          `json:"hostname"`
	BroadcastAddress string          `json:"broadcast_address"`
	TCPPort          int             `json:"tcp_port"`
	HTTPPort         int             `json:"http_port"`
	Version          string          `json:"version"`
	TopologyZone     string          `json:"topology_zone"`
	TopologyRegion   string          `json:"topology_region"`
	Topics           []ProducerTopic `json:"topics"` // sorted by name; nil in answers to /lookup
}

// A ProducerTopic is a topic of a Producer.
type ProducerTopic struct {
	Topic      string `json:"topic"`
	Tombstoned bool   `json:"tombstoned"`
}

// HTTPAddress and TCPAddress are broadcast address and port; an IPv6 address is in brackets.
func (p *Producer) HTTPAddress() string { return joinPort(p.BroadcastAddress, p.HTTPPort) }
func (p *Producer) TCPAddress() string  { return joinPort(p.BroadcastAddress, p.TCPPort) }

func joinPort(host string, port int) string {
	return net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(port))
}

// Topics returns the sorted names of all topics registered with any of lookupds.
func (c *Client) Topics(ctx context.Context, lookupds []string) ([]string, error) {
	return c.topics(ctx, lookupds, nil)
}

// PollTopics is Topics for a client that will consume the topics that match a regular expression. New topics then
// retain their first messages for its channel.
func (c *Client) PollTopics(ctx context.Context, lookupds []string, pattern, channel string) ([]string, error) {
	return c.topics(ctx, lookupds, url.Values{"pattern": {pattern}, "channel": {channel}})
}

func (c *Client) topics(ctx context.Context, lookupds []string, query url.Values) ([]string, error) {
	answers, err := askAll(lookupds, func(address string) ([]string, error) {
		var answer cluster.Topics
		if _, err := c.getJSON(ctx, address, "/topics", query, listLimit, &answer); err != nil {
			return nil, err
		}
		return slices.DeleteFunc(answer.Topics, invalidName), nil
	})
	return union(answers), err
}

// Channels returns the sorted names of all channels of topic registered with any of lookupds.
func (c *Client) Channels(ctx context.Context, lookupds []string, topic string) ([]string, error) {
	answers, err := askAll(lookupds, func(address string) ([]string, error) {
		return c.channelsOf(ctx, address, topic)
	})
	return union(answers), err
}

// union returns the sorted, distinct names in all responses.
func union(answers []daemonResponse[[]string]) []string {
	var all []string
	for _, a := range answers {
		all = append(all, a.value...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Producers returns all nsqds that any of lookupds lists, sorted by HTTP address, each once.
func (c *Client) Producers(ctx context.Context, lookupds []string) ([]*Producer, error) {
	answers, err := askAll(lookupds, func(address string) ([]*Producer, error) {
		producers, _, err := c.nodesOf(ctx, address)
		return producers, err
	})
	return mergeProducers(answers), err
}

// TopicProducers returns the nsqds that have topic, sorted as by Producers. For an unknown topic or a
// topic without producers, it returns an empty list and no error.
func (c *Client) TopicProducers(ctx context.Context, lookupds []string, topic string) ([]*Producer, error) {
	answers, err := askAll(lookupds, func(address string) ([]*Producer, error) {
		producers, _, err := c.producersOf(ctx, address, url.Values{"topic": {topic}, "inspect": {"true"}}, wait{})
		return producers, err
	})
	return mergeProducers(answers), err
}

// A wait turns a request into a blocking query, which returns when the data is newer than index or
// when wait has elapsed. The zero value requests an immediate response.
type wait struct {
	index uint64
	wait  time.Duration
}

// slack is the extra time allowed for the response after a blocking query's wait has elapsed.
const slack = 5 * time.Second

// apply adds the blocking query parameters and timeout to q.
func (w wait) apply(q *request) {
	if w.wait == 0 {
		return
	}
	if q.query == nil {
		q.query = make(url.Values)
	}
	q.query.Set("index", strconv.FormatUint(w.index, 10))
	q.query.Set("wait", w.wait.String())
	q.timeout = w.wait + slack
}

// indexOf returns the X-Nsq-Index of a response, or 0 if the header is missing, as with upstream NSQ.
func indexOf(h http.Header) uint64 {
	index, _ := strconv.ParseUint(h.Get("X-Nsq-Index"), 10, 64)
	return index
}

func invalidName(name string) bool { return !wire.ValidTopic(name) } // channel names follow the same rule

func (c *Client) channelsOf(ctx context.Context, address, topic string) ([]string, error) {
	var answer cluster.Channels
	_, err := c.getJSON(ctx, address, "/channels", url.Values{"topic": {topic}}, listLimit, &answer)
	return slices.DeleteFunc(answer.Channels, invalidName), err
}

// producerOf converts lookupd's entry l to a Producer. It returns nil if l has no usable address.
func producerOf(lookupd string, l *cluster.ListedNSQD) *Producer {
	valid := func(port int) bool { return 0 <= port && port <= 65535 }
	if l.BroadcastAddress == "" || !valid(l.TCPPort) || !valid(l.HTTPPort) || l.TCPPort+l.HTTPPort == 0 {
		return nil
	}
	p := &Producer{
		RemoteAddresses:  []string{lookupd + "/" + l.RemoteAddress},
		Hostname:         l.Hostname,
		BroadcastAddress: l.BroadcastAddress,
		TCPPort:          l.TCPPort,
		HTTPPort:         l.HTTPPort,
		Version:          l.Version,
		TopologyZone:     l.TopologyZone,
		TopologyRegion:   l.TopologyRegion,
	}
	for i, topic := range l.Topics {
		if !invalidName(topic) {
			p.Topics = append(p.Topics, ProducerTopic{topic, i < len(l.Tombstones) && l.Tombstones[i]})
		}
	}
	slices.SortFunc(p.Topics, func(a, b ProducerTopic) int { return strings.Compare(a.Topic, b.Topic) })
	return p
}

func producersOf(lookupd string, listings []cluster.ListedNSQD) []*Producer {
	producers := make([]*Producer, 0, len(listings))
	for i := range listings {
		if p := producerOf(lookupd, &listings[i]); p != nil {
			producers = append(producers, p)
		}
	}
	return producers
}

// nodesOf returns the nsqds that one lookupd lists.
func (c *Client) nodesOf(ctx context.Context, address string) ([]*Producer, http.Header, error) {
	var answer cluster.Nodes
	header, err := c.getJSON(ctx, address, "/nodes", nil, listLimit, &answer)
	if err != nil {
		return nil, nil, err
	}
	producers := producersOf(address, answer.Producers)
	c.noteListing(ctx, address, producers, true)
	return producers, header, nil
}

// producersOf returns the nsqds that the nsqlookupd at address lists for the query's topic. An unknown topic
// yields an empty list.
func (c *Client) producersOf(ctx context.Context, address string, query url.Values, w wait) ([]*Producer, http.Header, error) {
	var answer cluster.Nodes
	var header http.Header
	q := &request{path: "/lookup", query: query, limit: listLimit}
	q.read = func(body io.Reader, h http.Header) error {
		header = h
		return decodeJSON(body, h, &answer)
	}
	w.apply(q)
	err := c.do(ctx, address, q)
	if e, ok := errors.AsType[*StatusError](err); ok && e.is(http.StatusNotFound, "TOPIC_NOT_FOUND") {
		return nil, e.header, nil
	}
	if err != nil {
		return nil, nil, err
	}
	producers := producersOf(address, answer.Producers)
	c.noteListing(ctx, address, producers, false)
	return producers, header, nil
}

// mergeProducers returns the distinct producers in all responses. If entries differ, the first
// response wins, with two exceptions: a topic is included if any response lists it, and tombstoned if
// any response says so.
func mergeProducers(answers []daemonResponse[[]*Producer]) []*Producer {
	var merged []*Producer
	known := make(map[string]*Producer)
	for _, answer := range answers {
		for _, p := range answer.value {
			key := p.HTTPAddress()
			if p.HTTPPort == 0 {
				key = "tcp " + p.TCPAddress()
			}

			first := known[key]
			if first == nil {
				first = new(Producer)
				*first = *p // copy, so that the responses are not modified
				known[key] = first
				merged = append(merged, first)
				continue
			}
			first.RemoteAddresses = slices.Concat(first.RemoteAddresses, p.RemoteAddresses)
			first.Topics = mergeTopics(first.Topics, p.Topics)
		}
	}

	for _, p := range merged {
		slices.Sort(p.RemoteAddresses)
		p.RemoteAddresses = slices.Compact(p.RemoteAddresses)
	}
	slices.SortFunc(merged, func(a, b *Producer) int {
		return cmp.Or(strings.Compare(a.HTTPAddress(), b.HTTPAddress()), cmp.Compare(a.TCPPort, b.TCPPort))
	})
	return merged
}

// mergeTopics returns the topics of two sorted lists, sorted, each once.
func mergeTopics(a, b []ProducerTopic) []ProducerTopic {
	if slices.Equal(a, b) {
		return a
	}
	all := slices.Concat(a, b)
	slices.SortStableFunc(all, func(a, b ProducerTopic) int { return strings.Compare(a.Topic, b.Topic) })
	merged := all[:0]
	for _, t := range all {
		if last := len(merged) - 1; last >= 0 && merged[last].Topic == t.Topic {
			merged[last].Tombstoned = merged[last].Tombstoned || t.Tombstoned
			continue
		}
		merged = append(merged, t)
	}
	return merged
}

// Version returns the version that a daemon reports, such as "1.3.0".
func (c *Client) Version(ctx context.Context, address string) (string, error) {
	var i wire.Info
	_, err := c.getJSON(ctx, address, "/info", nil, 0, &i)
	return i.Version, err
}

// A Cluster is the cluster status reported by an nsqraft nsqlookupd.
type Cluster = cluster.Status

// Member and Namesakes are parts of a Cluster.
type (
	Member    = cluster.Member
	Namesakes = cluster.Namesakes
)

// Orphaned reports whether n responds but is not connected to any running member, and so is listed
// only because c still remembers it. It returns false if c is nil.
func Orphaned(c *Cluster, n *Node) bool {
	return c != nil && n.State == Up && slices.Contains(c.Orphans, n.Address)
}

// Cluster returns the cluster status from one nsqlookupd. The error wraps ErrNotClustered for upstream
// NSQ, and for a response without a node ID or a member list. The list is empty only for a node that
// is waiting to join.
func (c *Client) Cluster(ctx context.Context, lookupd string) (*Cluster, error) {
	return c.clusterOf(ctx, lookupd, nil, 0)
}

// clusterOf is Cluster with query parameters and a size limit for the answer.
func (c *Client) clusterOf(ctx context.Context, lookupd string, query url.Values, limit int64) (*Cluster, error) {
	answer := new(Cluster)
	_, err := c.getJSON(ctx, lookupd, "/cluster", query, limit, answer)
	if e, ok := errors.AsType[*StatusError](err); ok && e.Status == http.StatusNotFound {
		return nil, wrapDaemonError(lookupd, ErrNotClustered)
	}
	if err != nil {
		return nil, wrapDaemonError(lookupd, err)
	}
	if answer.NodeID == "" || answer.Members == nil {
		return nil, wrapDaemonError(lookupd, ErrNotClustered)
	}
	answer.Members = slices.DeleteFunc(answer.Members, func(m *Member) bool { return m == nil })
	slices.SortFunc(answer.Members, func(a, b *Member) int { return strings.Compare(a.ID, b.ID) })
	c.setMemberTLS(lookupd, answer.Members)
	return answer, nil
}

// Dependents returns the HTTP addresses of the nsqds that are registered only through the member node
// of lookupd's cluster. The error wraps ErrNotClustered if lookupd does not support the request.
func (c *Client) Dependents(ctx context.Context, lookupd, node string) ([]string, error) {
	var answer struct {
		Producers []string `json:"producers"`
	}
	_, err := c.getJSON(ctx, lookupd, "/cluster/dependents", url.Values{"node": {node}}, listLimit, &answer)
	if e, ok := errors.AsType[*StatusError](err); ok && e.Status == http.StatusNotFound {
		return nil, wrapDaemonError(lookupd, ErrNotClustered)
	}
	if err != nil {
		return nil, wrapDaemonError(lookupd, err)
	}
	return answer.Producers, nil
}
