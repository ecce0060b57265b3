package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

const (
	// podLookupTimeout bounds a query of the nsqlookupds, one of which may be on a lost node.
	podLookupTimeout = 2 * time.Second
	// verdictTime is how long a replica may need to find out that a disconnected primary is down.
	verdictTime = 10 * time.Second
)

// A podState is what the preStop hook knows about the replication of its nsqd.
type podState struct {
	copies     cluster.Copies
	unfinished int64    // in the nsqd's own queues; read only if its replica is not in sync
	imported   bool     // the registry lists a failover to this nsqd that is not replicated yet
	peers      []string // the HTTP addresses of the other registered nsqds
}

// An outlook states whether waiting can end a risk.
type outlook int

const (
	hopeless  outlook = iota // it depends on an nsqd that is gone
	uncertain                // it may be blocked, so the hook waits only while it shrinks
	advancing
)

// A risk describes messages that may be lost with the pod's volume.
type risk struct {
	subject  string // identifies the risk between two polls
	messages int64
	text     string
	outlook  outlook
}

// readPodState queries the nsqd at address, and the nsqlookupds if its messages may be at risk.
func (p *program) readPodState(ctx context.Context, address string) (*podState, error) {
	client := p.daemons.client
	copies, err := client.Copies(ctx, address)
	if err != nil {
		return nil, err
	}

	s := &podState{copies: *copies}
	switch own := copies.Own; {
	case own == nil:
	case !own.Complete:
		stats, err := client.Stats(ctx, address, clusterinfo.StatsFilter{})
		if err != nil {
			return nil, err
		}
		s.unfinished = stats.Left()
	case own.Lag != nil && *own.Lag > 0:
		s.imported = p.hasUnreplicatedFailover(ctx, copies.ID)
	}
	if len(s.risks(time.Now())) == 0 {
		return s, nil
	}

	self, err := client.Advertised(ctx, address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, podLookupTimeout)
	defer cancel()
	producers, _ := client.Producers(ctx, p.daemons.lookupds) // without any answer, nsqd finds no new peer either
	for _, n := range producers {
		if n.HTTPAddress() != self {
			s.peers = append(s.peers, n.HTTPAddress())
		}
	}
	return s, nil
}

// hasUnreplicatedFailover reports whether an nsqlookupd lists a failover whose messages only the nsqd
// with the given ID has. The lag alone does not show that, because it includes the publishes in progress.
func (p *program) hasUnreplicatedFailover(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, podLookupTimeout)
	defer cancel()
	pending := func(f cluster.Copy) bool { return f.KeeperID == id && !f.Replicated }

	var found atomic.Bool
	var queries sync.WaitGroup
	for _, lookupd := range p.daemons.lookupds {
		queries.Go(func() {
			if c, err := p.daemons.client.Cluster(ctx, lookupd); err == nil && slices.ContainsFunc(c.Taken, pending) {
				found.Store(true)
			}
		})
	}
	queries.Wait()
	return found.Load()
}

// risks lists what is unreplicated. deadline is the end of the hook's wait. An nsqd with --copies=1
// has no risks, because it promises no second copy.
func (s *podState) risks(deadline time.Time) (risks []risk) {
	own := s.copies.Own
	if own == nil {
		return nil
	}

	if r, found := s.ownRisk(); found {
		risks = append(risks, r)
	}
	linked := own.Keeper != ""
	for _, k := range s.copies.Kept {
		linked = linked || k.Connected
		if r, found := s.copyRisk(k, deadline); found {
			risks = append(risks, r)
		}
	}

	if own.DiskFailure != "" || (!linked && len(s.peers) == 0) {
		for i := range risks {
			risks[i].outlook = hopeless
		}
	}
	return risks
}

// ownRisk returns the risk to the messages in the nsqd's own queues.
func (s *podState) ownRisk() (r risk, found bool) {
	own := s.copies.Own
	if !s.imported && (own.Complete || s.unfinished == 0) {
		return risk{}, false
	}

	if own.Keeper == "" {
		text := "this nsqd has no replica for " + format.Count(s.unfinished, "message")
		return risk{subject: "no replica", text: text, outlook: uncertain}.blockedBy(own.Problem), true
	}
	lag := *cmp.Or(own.Lag, &s.unfinished)
	text := fmt.Sprintf("the replica %s lacks up to %s", own.Keeper, format.Count(lag, "message"))
	return risk{"replica " + own.Keeper, lag, text, advancing}.blockedBy(own.Problem), true
}

// copyRisk returns the risk to the messages that the nsqd stores for another one.
func (s *podState) copyRisk(k cluster.Kept, deadline time.Time) (r risk, found bool) {
	r = risk{subject: "copy " + k.ID, outlook: uncertain}
	messages := format.Count(k.Messages, "message")

	inSync := k.Connected && k.Complete
	empty := !k.Importing && k.Messages == 0
	switch {
	case inSync, empty && (k.Complete || k.PrimaryDown):
		return risk{}, false
	case k.Connected: // the primary may be restoring lost messages from this copy
		r.text = fmt.Sprintf("%s is still synchronizing with its copy of %s", k.Owner, messages)
	case k.Importing: // a large queue may be left to a stopped primary, so the import need not advance
		r.subject, r.messages = "import "+k.ID, int64(k.Messages)
		r.text = fmt.Sprintf("the failover of %s has yet to import %s", k.Owner, messages)
	case k.PrimaryDown, k.HandedOver, k.Problem != "":
		r.text = fmt.Sprintf("this nsqd may have the only copy of %s of %s", messages, k.Owner)
		r.outlook = s.failoverOutlook(k, deadline)
	case time.Since(k.Heard) < verdictTime:
		r.text = fmt.Sprintf("%s has just disconnected from its copy of %s", k.Owner, messages)
	default: // the primary works, and has moved to another replica
		return risk{}, false
	}
	return r.blockedBy(k.Problem), true
}

// failoverOutlook states whether the failover of k can begin before the deadline.
func (s *podState) failoverOutlook(k cluster.Kept, deadline time.Time) outlook {
	delay := k.TakeoverAfter
	if k.Left {
		delay = k.TakeoverAfterStop
	}
	due := k.Heard.Add(delay)
	scheduled := delay > 0 && due.Before(deadline)

	switch {
	case scheduled && time.Now().Before(due):
		return advancing
	case scheduled, k.HandedOver, slices.Contains(s.peers, k.Owner): // a replaced primary fails over without a delay
		return uncertain
	}
	return hopeless
}

// blockedBy adds the problem that nsqd reports, if any.
func (r risk) blockedBy(problem string) risk {
	if problem != "" {
		r.text = r.text + " (" + problem + ")"
		r.outlook = min(r.outlook, uncertain)
	}
	return r
}
