package lookup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
)

// With Config.Guarded, the registry must not be a way around the nsqd's access control. Policies can
// move and discard messages, and a replica receives all of them. The nsqd therefore takes policies,
// pauses and replication decisions only from nsqlookupds that state that they authenticate changes.
//
// A change through one member reaches all members of its cluster, so one unprotected member
// disqualifies the others. The nsqd can know this only of the members that it is connected to.

// statementWait bounds the time for which a new link that is neither answered nor refused delays
// the trust in the other links.
const statementWait = 2 * time.Second

// A statement is an nsqlookupd's last reported cluster and protection. It outlasts the connection, so
// that the restart of an unprotected member does not make its cluster trusted.
type statement struct {
	cluster    string // "": unknown
	protection wire.Protection
}

// A standing is the state of one link in trust.
type standing struct {
	// Read-only.
	undecided context.Context // ends with the first statement or failure, or after statementWait
	decide    context.CancelFunc

	// Guarded by trust.mu.
	statement *statement // nil: none yet
	withheld  bool       // pauses were withheld from the topics, which must ask again once it is trusted
}

func newStanding(ctx context.Context) standing {
	undecided, decide := context.WithTimeout(ctx, statementWait)
	return standing{undecided: undecided, decide: decide}
}

// An ignoredSetting is a kind of setting of one cluster, as in cluster.UntrustedLookupd.Ignored.
type ignoredSetting struct{ cluster, kind string }

// trust decides which nsqlookupds the nsqd obeys.
type trust struct {
	client *Client

	mu      sync.Mutex
	ignored map[ignoredSetting]bool // logged since the cluster was last trusted
}

// hear records a statement of l, and reports whether the caller must call Client.reconsiderTrust.
// After a change, it waits for the statements of new links.
func (t *trust) hear(l *link, s statement) (changed bool) {
	if !t.client.config.Guarded {
		return false
	}
	t.mu.Lock()
	changed = l.standing.statement == nil || *l.standing.statement != s
	if changed {
		l.standing.statement = &s
	}
	t.mu.Unlock()
	l.standing.decide()
	if changed && s.protection.CoversSettings() {
		t.await(l.ctx)
	}
	return changed
}

// weaken is hear for a response without a cluster ID. It records only a lack of protection.
func (t *trust) weaken(l *link, p wire.Protection) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last := l.standing.statement; last != nil && !p.CoversSettings() {
		l.standing.statement = &statement{last.cluster, p}
	}
}

// await returns when no link is undecided, or ctx ends.
func (t *trust) await(ctx context.Context) {
	for _, l := range t.client.list() {
		select {
		case <-l.standing.undecided.Done():
		case <-ctx.Done():
		}
	}
}

// An UntrustedError is the reason why the nsqd does not obey an nsqlookupd.
type UntrustedError struct{ Reason string }

func (e *UntrustedError) Error() string {
	return "this nsqd does not trust the registry, because " + e.Reason + "; " + cluster.TrustAdvice
}

// check returns nil if the protection of l's cluster satisfies covers. The error is ErrUnreachable if
// l has made no statement, and an *UntrustedError otherwise.
func (t *trust) check(l *link, covers func(wire.Protection) bool) error {
	if !t.client.config.Guarded {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.checkLocked(l, covers)
}

// checkLocked is check for a caller that holds mu. With Config.Guarded, l is trusted if l and all other links
// to its cluster have stated a protection that satisfies covers, and if TLS or a configured address vouches
// for that cluster.
func (t *trust) checkLocked(l *link, covers func(wire.Protection) bool) error {
	own := l.standing.statement
	if own == nil { // the nsqlookupd has not responded yet
		return ErrUnreachable
	}

	// Anyone can add a member to an unprotected cluster, and that member can state anything. A member
	// that the nsqd has discovered needs a certificate, or a configured member of its cluster.
	vouched := t.client.config.TLS != nil
	configured := t.client.configuredAddresses()

	// A change through one member reaches all members, so one unprotected member disqualifies l. l is examined
	// first, so that the error names its own lack of protection if it has one.
	for _, other := range append([]*link{l}, t.client.list()...) {
		s := other.standing.statement
		sameCluster := s != nil && own.cluster != "" && s.cluster == own.cluster // "" is unknown, and matches no other
		if other != l && !sameCluster {
			continue
		}
		if !covers(s.protection) {
			return &UntrustedError{"nsqlookupd " + other.addr + " " + describeProtection(s.protection)}
		}
		vouched = vouched || slices.Contains(configured, other.addr)
	}
	if !vouched {
		return &UntrustedError{fmt.Sprintf("nsqlookupd %s was discovered without --lookupd-tls, "+
			"and no --lookupd-tcp-address of its cluster has responded", l.addr)}
	}
	return nil
}

// describeProtection returns a predicate that explains why p is not sufficient.
func describeProtection(p wire.Protection) string {
	switch p {
	case wire.NoAuthFile:
		return "has no --auth-file"
	case wire.AnonymousOperator:
		return "lets anonymous clients change policies and pauses"
	case wire.AnonymousNSQD:
		return "lets anonymous clients register as nsqds"
	case wire.OpenRaftPort:
		return "has an unauthenticated Raft port"
	}
	return "does not report whether it authenticates changes until it is upgraded"
}

// withholdsPauses reports whether the pauses in the next answer of l must be ignored. If so,
// Client.reconsiderTrust asks l about all topics again once it is trusted.
func (t *trust) withholdsPauses(l *link) bool {
	if !t.client.config.Guarded {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	untrusted := t.checkLocked(l, wire.Protection.CoversSettings) != nil
	l.standing.withheld = l.standing.withheld || untrusted
	return untrusted
}

// ignore logs that the nsqd ignores a kind of setting of l, unless it has done so for l's cluster.
func (t *trust) ignore(l *link, kind string) {
	t.mu.Lock()
	why := t.checkLocked(l, wire.Protection.CoversSettings)
	first := false
	if s := l.standing.statement; s != nil && why != nil {
		first = !t.ignored[ignoredSetting{s.cluster, kind}]
		t.ignored[ignoredSetting{s.cluster, kind}] = true
	}
	t.mu.Unlock()
	if first {
		l.log.Warn("LOOKUPD(" + l.addr + "): ignoring changes of " + kind + ": " + why.Error())
	}
}

// regained returns the links that are trusted now, but whose pauses were withheld. It resets the
// warnings about the clusters that are no longer distrusted.
func (t *trust) regained() (links []*link) {
	t.mu.Lock()
	defer t.mu.Unlock()
	distrusted := make(map[string]bool)
	for _, l := range t.client.list() {
		switch s := l.standing.statement; {
		case s == nil:
		case t.checkLocked(l, wire.Protection.CoversSettings) != nil:
			distrusted[s.cluster] = true
		case l.standing.withheld:
			l.standing.withheld = false
			links = append(links, l)
		}
	}
	maps.DeleteFunc(t.ignored, func(s ignoredSetting, _ bool) bool { return !distrusted[s.cluster] })
	return links
}

// reconsiderTrust applies the policies and pauses of the nsqlookupds that have become trusted. It is
// called after a statement has changed or a link was removed.
func (c *Client) reconsiderTrust() {
	c.policies.reconsider()
	for _, l := range c.trust.regained() {
		c.topics.refresh(l.source)
	}
}

// Untrusted returns the nsqlookupds that the nsqd does not obey. It omits upstream nsqlookupds,
// which have no policies, pauses or replication records.
func (c *Client) Untrusted() (all []cluster.UntrustedLookupd) {
	t := c.trust
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range c.list() {
		why, ok := errors.AsType[*UntrustedError](t.checkLocked(l, wire.Protection.CoversSettings))
		replicationOnly := !ok
		if !ok {
			why, ok = errors.AsType[*UntrustedError](t.checkLocked(l, wire.Protection.CoversReplication))
		}
		if !ok || !l.isNsqraft() {
			continue
		}

		u := cluster.UntrustedLookupd{
			Address: l.addr, Cluster: l.standing.statement.cluster,
			Reason: why.Reason, ReplicationOnly: replicationOnly,
		}
		for s := range t.ignored {
			if s.cluster == u.Cluster {
				u.Ignored = append(u.Ignored, s.kind)
			}
		}
		slices.Sort(u.Ignored)
		all = append(all, u)
	}
	return all
}
