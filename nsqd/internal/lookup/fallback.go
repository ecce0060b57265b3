package lookup

import (
	"maps"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/wire"
)

// An nsqd that is configured with only some members of a cluster would disappear from all lookups when those
// members fail. It therefore learns the other members from the responses to PING, and opens a fallback link to
// each of them while no configured member works. nsqd/DESIGN.md, "Fallback", describes the protocol.
//
// A link is configured if its address is in Config.Addresses or SetAddresses. Only configured links decide to
// which clusters the nsqd belongs; a fallback link can merely update the members of such a cluster.

const (
	// fallbackDelay is how long all configured members of a cluster must have failed before the fallback
	// begins. A connection that was merely closed is replaced sooner.
	fallbackDelay = 500 * time.Millisecond
	// fallbackOverlap is how long a configured member must have worked before the fallback ends. A member
	// that was frozen first reads the nsqd's abandoned connections, which can set the current one aside
	// until its next PING.
	fallbackOverlap = 10 * time.Second
	// handoverTime is how long the fallback links of a forgotten cluster stay open. The nsqd thus stays
	// listed if an operator replaces the address of a failed member with that of a working one.
	handoverTime = 2 * time.Second
)

// A memberID names one member of one cluster.
type memberID struct{ cluster, node string }

// A contact is the state of one link in fallback. fallback.mu guards it.
type contact struct {
	member   memberID         // the member that a configured link stands for; zero if there is none
	former   memberID         // the member that it stood for in its previous cluster, such as before a forced recovery
	reported *wire.Membership // on the current connection, or nil
	working  bool             // the nsqlookupd has committed all registrations, and is not isolated
	worked   bool             // it has been working at some time
	since    time.Time        // when working last changed, or when the link first responded or failed; zero before that
	steady   bool             // it is working, and has responded at least fallbackOverlap after since

	forgotten time.Time // when the cluster of a fallback link was forgotten; zero while it is known
}

// set records whether the link works, and reports whether that is a change. The first call always is one.
func (c *contact) set(working bool) bool {
	if c.working == working && !c.since.IsZero() {
		return false
	}
	c.working = working
	c.since = time.Now()
	c.steady = false
	c.worked = c.worked || working
	return true
}

// fallback keeps the nsqd registered with the other members of a cluster while none of its configured
// members works. The links report facts, and run derives the fallback links from them.
type fallback struct {
	// Read-only.
	client  *Client
	wake    chan struct{} // holds one element after a fact has changed
	planned chan struct{} // holds one element after a plan; for the hintStore

	mu           sync.Mutex
	clusters     map[string]memberAddresses // by ID; those of the configured links
	reconfigured time.Time                  // when the configured addresses last changed, including at the start
}

func newFallback(c *Client) *fallback {
	return &fallback{
		client: c, wake: make(chan struct{}, 1), planned: make(chan struct{}, 1),
		clusters: make(map[string]memberAddresses),
	}
}

// fallsBack reports whether the nsqd may fall back. With Follow, it is already connected to all members.
// A token must not reach an address that the operator has not chosen.
func (c Config) fallsBack() bool { return c.Fallback && !c.Follow && c.Token == "" }

// pinged records a response to PING, which follows the responses to all earlier registrations. m is the
// last membership on that connection, or nil.
func (f *fallback) pinged(l *link, m *wire.Membership, committed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	isolated := m != nil && m.Isolated // the cluster may expire the registrations that this member has committed
	changed := l.contact.set(committed && !isolated)
	if changed || m != l.contact.reported {
		l.contact.reported = m
		f.learn(l)
		signal(f.wake)
	}
	// A timer must not end the fallback, because the member may have frozen since its last response.
	if c := &l.contact; c.working && !c.steady && time.Since(c.since) >= fallbackOverlap {
		c.steady = true
		signal(f.wake)
	}
}

// pending records that l's nsqlookupd has not committed a command.
func (f *fallback) pending(l *link) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l.contact.set(false) {
		signal(f.wake)
	}
}

// disconnected records that l has lost its connection, or has failed to connect.
func (f *fallback) disconnected(l *link) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l.contact.reported = nil
	if l.contact.set(false) {
		signal(f.wake)
	}
}

// learn applies the membership that l's nsqlookupd has last reported. For a configured link, it records in c.member
// which member of which cluster the link leads to. For any link, it updates the addresses of the reported cluster's
// members. It adds no cluster to which no configured link belongs. mu is held.
func (f *fallback) learn(l *link) {
	c := &l.contact
	var m wire.Membership // stays empty for a standalone or upstream nsqlookupd, and without a connection
	if c.reported != nil {
		m = *c.reported
	}

	if configured := l.target == nil; configured {
		c.noteMember(memberID{m.Cluster, m.Node})
	}

	// Any link may update a known cluster, so that the nsqd learns of changed members during a fallback too. Only a
	// configured link can add a cluster, because c.member is empty for a fallback link.
	members, known := f.clusters[m.Cluster]
	ownCluster := m.Cluster != "" && m.Cluster == c.member.cluster
	if known || ownCluster {
		// The report of a working member replaces the known members. Any other report only fills gaps.
		f.clusters[m.Cluster] = members.updated(m.Members, c.working)
	}
}

// noteMember records which member a configured link leads to. reported is the identity that the nsqlookupd has stated,
// or zero if it has stated none.
func (c *contact) noteMember(reported memberID) {
	if leavesCluster := c.member.cluster != "" && c.member.cluster != reported.cluster; leavesCluster {
		// The nsqlookupd may be a member that has lost its data and will rejoin the previous cluster. The link therefore
		// stays in that cluster until the nsqlookupd is working, which means that it has committed the registrations.
		if !c.working {
			return
		}
		// The previous cluster still lists this nsqlookupd as a member. c.former prevents a fallback link to that
		// entry, which would lead to the same nsqlookupd as the configured link.
		c.former = c.member
	}
	c.member = reported
}

// forget is called after the configured addresses have changed. It keeps only the facts that the open
// connections to those addresses have reported.
func (f *fallback) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.clusters)
	f.reconfigured = time.Now()
	configured, _ := f.client.linksByKind()
	for _, l := range configured {
		l.contact.member, l.contact.former = memberID{}, memberID{}
		f.learn(l)
	}
	signal(f.wake)
}

// run opens and ends fallback links until the Client is closed.
func (f *fallback) run() {
	for {
		f.client.dropEndedFallbacks()
		p := f.plan()
		for _, l := range p.detach {
			l.target.detach()
		}
		for _, l := range p.disconnect {
			l.cancel()
		}
		for _, t := range p.connect {
			f.client.addFallback(t)
		}
		signal(f.planned)

		var due <-chan time.Time
		if !p.next.IsZero() {
			due = time.After(time.Until(p.next))
		}
		select {
		case <-due:
		case <-f.wake:
		case <-f.client.ctx.Done():
			return
		}
	}
}

// A fallbackPlan lists the changes of fallback links that are due.
type fallbackPlan struct {
	connect    []*target
	detach     []*link   // the nsqd remains in their cluster
	disconnect []*link   // the nsqd leaves their cluster
	next       time.Time // when to plan again; zero: only after a fact has changed
}

// elapsed reports whether d has passed since start. Otherwise, it schedules another plan for that time.
func (p *fallbackPlan) elapsed(start time.Time, d time.Duration) bool {
	end := start.Add(d)
	if !time.Now().Before(end) {
		return true
	}
	if p.next.IsZero() || end.Before(p.next) {
		p.next = end
	}
	return false
}

// plan forgets the clusters without a configured link, and returns the changes of fallback links that are due. Each
// cluster is decided separately. Its fallback begins when all its configured links have failed for fallbackDelay, and
// ends when one of them has worked for fallbackOverlap.
//
// Each call of p.elapsed whose time has not passed yet also schedules the next plan for that time.
func (f *fallback) plan() (p fallbackPlan) {
	f.mu.Lock()
	defer f.mu.Unlock()
	configured, fallbacks := f.client.linksByKind()
	contacts := make(map[string][]contact) // of the configured links, by cluster
	for _, l := range configured {
		contacts[l.contact.member.cluster] = append(contacts[l.contact.member.cluster], l.contact)
	}
	maps.DeleteFunc(f.clusters, func(id string, _ memberAddresses) bool { return contacts[id] == nil })

	// End the fallback links that are no longer needed. A cluster has recovered if one of its configured links is
	// steady, which means that it has worked for fallbackOverlap. fallback.pinged sets that field, and wakes the planner.
	steady := func(c contact) bool { return c.steady }
	for _, l := range fallbacks {
		if members, known := f.clusters[l.target.cluster]; known {
			l.contact.forgotten = time.Time{} // a new configured address may have led to the same cluster again
			// A link is outdated if its member was removed or has other addresses. In the second case, a later plan
			// opens a new link.
			outdated := !slices.Equal(members[l.target.node], l.target.addresses)
			recovered := slices.ContainsFunc(contacts[l.target.cluster], steady)
			if outdated || recovered {
				p.detach = append(p.detach, l)
			}
			continue
		}

		// No configured link belongs to this link's cluster any longer. The link stays open for handoverTime, so that
		// the nsqd remains listed while a newly configured address connects. That wait is useless if no address is
		// configured, or if this link has no connection, in which case reported is nil.
		if l.contact.forgotten.IsZero() {
			l.contact.forgotten = time.Now()
		}
		noHandover := len(configured) == 0 || l.contact.reported == nil
		if noHandover || p.elapsed(l.contact.forgotten, handoverTime) {
			p.disconnect = append(p.disconnect, l)
		}
	}

	// Open the missing fallback links of each cluster that has no usable configured link. A link is usable if it works,
	// has not completed its first attempt, or has failed for less than fallbackDelay.
	usable := func(c contact) bool {
		untried := c.since.IsZero() // a restarted nsqd knows its stored members before any link has connected
		return c.working || untried || !p.elapsed(c.since, fallbackDelay)
	}
	for cluster, members := range f.clusters {
		if !slices.ContainsFunc(contacts[cluster], usable) {
			p.connect = append(p.connect, unlinked(cluster, members, slices.Concat(configured, fallbacks))...)
		}
	}
	return p
}

// unlinked returns the members that have an address and none of the links. fallback.mu is held.
func unlinked(cluster string, members memberAddresses, links []*link) (targets []*target) {
	for _, node := range slices.Sorted(maps.Keys(members)) {
		id := memberID{cluster, node}
		addresses := members[node]
		linked := slices.ContainsFunc(links, func(l *link) bool {
			if l.target != nil {
				return l.target.memberID == id
			}
			c := &l.contact
			// A configured link that has not led to any member yet is recognized by its address.
			sameAddress := c.member.cluster == "" && slices.Contains(addresses, l.addr)
			return c.member == id || c.former == id || sameAddress
		})
		if len(addresses) > 0 && !linked {
			targets = append(targets, newTarget(id, addresses))
		}
	}
	return targets
}

// memberAddresses has the TCP addresses of a cluster's members, by node ID.
type memberAddresses map[string][]string

// updated returns the members after a report. A current report replaces them, except for the addresses
// that its sender does not know. Any other report may be outdated, so it only fills gaps.
func (known memberAddresses) updated(reported memberAddresses, current bool) memberAddresses {
	next := make(memberAddresses)
	if !current {
		maps.Copy(next, known)
	}
	for _, node := range slices.Sorted(maps.Keys(reported)) {
		addresses := reported[node]
		if len(addresses) == 0 {
			addresses = known[node]
		}
		if len(next[node]) == 0 && len(next) < wire.MaxMembers {
			next[node] = addresses[:min(len(addresses), wire.MaxMemberAddresses)]
		}
	}
	return next
}
