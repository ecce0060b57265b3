package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

// counts holds the statistics of the selected topics and channels, for one nsqd or summed over
// all. The first two fields are cumulative since the nsqd started.
type counts struct {
	published int64 // messages published
	left      int64 // messages delivered to consumers, summed over the channels

	depth, backendDepth int64
	inFlight, deferred  int64
	requeued, timedOut  int64
	clients             int64
}

func (c *counts) add(d counts) {
	c.published += d.published
	c.left += d.left
	c.depth += d.depth
	c.backendDepth += d.backendDepth
	c.inFlight += d.inFlight
	c.deferred += d.deferred
	c.requeued += d.requeued
	c.timedOut += d.timedOut
	c.clients += d.clients
}

// A nodeSample holds the counts of one nsqd and the time of its response.
type nodeSample struct {
	at time.Time
	counts
}

// A sample holds the counts of all nsqds that responded.
type sample struct {
	at     time.Time             // time of the last response
	nodes  map[string]nodeSample // by HTTP address
	failed int                   // number of nsqds that did not respond
}

// A row holds the totals of one sample and the rates since the previous sample.
type row struct {
	at time.Time
	counts
	ingress, egress float64 // messages per second
	nodes, failed   int     // numbers of nsqds that did and did not respond
}

// since returns the row for s. The rates include only nsqds that are in both samples and did
// not restart between them.
func (s *sample) since(before *sample) row {
	r := row{at: s.at, nodes: len(s.nodes), failed: s.failed}
	for addr, now := range s.nodes {
		r.add(now.counts)
		old, ok := before.nodes[addr]
		elapsed := now.at.Sub(old.at)
		if !ok || now.published < old.published || elapsed <= 0 {
			continue
		}
		r.ingress += clusterinfo.Rate(old.published, now.published, elapsed)
		// Requeued messages increase the depth again, so the difference can be negative.
		r.egress += clusterinfo.Rate(old.left, now.left, elapsed)
	}
	return r
}

// A sampler collects statistics from the nsqds.
type sampler struct {
	opts   *options
	log    *log.Logger
	client *clusterinfo.Client

	nsqds []string // result of the last successful lookup
}

// sample queries all nsqds and logs those that fail. It returns an error if all fail, or if
// all respond and none has the selected topic or channel.
func (s *sampler) sample(ctx context.Context) (*sample, error) {
	nsqds, err := s.addresses(ctx)
	if err != nil {
		return nil, err
	}
	answers := make([]*clusterinfo.NodeStats, len(nsqds))
	times := make([]time.Time, len(nsqds))
	errs := make([]error, len(nsqds))
	var wg sync.WaitGroup
	for i, addr := range nsqds {
		wg.Go(func() {
			answers[i], errs[i] = s.client.Stats(ctx, addr, clusterinfo.StatsFilter{Topic: s.opts.topic, Channel: s.opts.channel})
			times[i] = time.Now()
		})
	}
	wg.Wait()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	all := &sample{at: time.Now(), nodes: make(map[string]nodeSample)}
	found := false
	for i, addr := range nsqds {
		if errs[i] != nil {
			all.failed++
			if all.failed == len(nsqds) {
				return nil, fmt.Errorf("failed to get nsqd stats: %w", errs[i])
			}
			s.log.Printf("WARNING: the totals omit an nsqd that did not return stats: %v", errs[i])
			continue
		}
		c, ok := s.opts.countOn(answers[i])
		found = found || ok
		all.nodes[addr] = nodeSample{at: times[i], counts: c}
	}
	if !found && (s.opts.topic != "" || s.opts.channel != "") && all.failed == 0 {
		return nil, fmt.Errorf("failed to find %s on any nsqd", s.opts.subject())
	}
	return all, nil
}

// subject describes the selected topic and channel, for error messages.
func (o *options) subject() string {
	switch {
	case o.channel == "":
		return fmt.Sprintf("topic %q", o.topic)
	case o.topic == "":
		return fmt.Sprintf("channel %q", o.channel)
	default:
		return fmt.Sprintf("channel %q of topic %q", o.channel, o.topic)
	}
}

// addresses returns the nsqds to query. If no nsqlookupd responds, it returns the previous
// list.
func (s *sampler) addresses(ctx context.Context) ([]string, error) {
	if len(s.opts.nsqds) > 0 {
		return s.opts.nsqds, nil
	}
	producers, err := s.producers(ctx)
	if partial, ok := errors.AsType[*clusterinfo.PartialError](err); ok {
		s.log.Printf("WARNING: nsqlookupd: %v", partial)
	} else if err != nil {
		if s.nsqds == nil || ctx.Err() != nil {
			return nil, fmt.Errorf("failed to get topic producers: %w", err)
		}
		s.log.Printf("WARNING: failed to get topic producers; using the previous list: %v", err)
		return s.nsqds, nil
	}
	s.nsqds = make([]string, len(producers))
	for i, p := range producers {
		s.nsqds[i] = p.HTTPAddress()
	}
	return s.nsqds, nil
}

func (s *sampler) producers(ctx context.Context) ([]*clusterinfo.Producer, error) {
	if s.opts.topic == "" {
		return s.client.Producers(ctx, s.opts.lookupds)
	}
	return s.client.TopicProducers(ctx, s.opts.lookupds, s.opts.topic)
}

// countOn sums the selected topics and channels of one nsqd; ok is false if it has none of
// them.
func (o *options) countOn(stats *clusterinfo.NodeStats) (c counts, ok bool) {
	for _, t := range stats.Topics {
		if o.topic != "" && t.Name != o.topic {
			continue
		}
		if o.channel == "" {
			ok = true
			c.add(counts{published: t.MessageCount, depth: t.Depth, backendDepth: t.BackendDepth})
		}
		for _, ch := range t.Channels {
			if o.channel != "" && ch.Name != o.channel {
				continue
			}
			ok = true
			published := int64(0) // without --channel, the topic's count is used instead
			if o.channel != "" {
				published = ch.MessageCount
			}
			c.add(counts{
				published: published, left: ch.MessageCount - ch.Depth,
				depth: ch.Depth, backendDepth: ch.BackendDepth,
				inFlight: ch.InFlightCount, deferred: ch.DeferredCount,
				requeued: ch.RequeueCount, timedOut: ch.TimeoutCount,
				clients: ch.ClientCount,
			})
		}
	}
	return c, ok
}
