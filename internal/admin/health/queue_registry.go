package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
)

// Advice for names on which the registry and the nsqds disagree.
const (
	deleteRegistryOnly = "If the channel is no longer needed, delete it in nsqadmin or with `nsqctl channel delete`. " +
		"Otherwise, start its consumer."
	registerAgain = "Check /readyz on those nsqds, which reports a broken connection to the nsqlookupds. " +
		"If they are ready, restart them one at a time to register the topic again. " +
		"To remove it and its messages, stop its publishers and run `nsqctl topic delete` with its name."
)

// RegistryOnly describes the consequence of c, a channel that no nsqd has, and how long it stays.
func RegistryOnly(c *clusterinfo.Channel, at time.Time) string {
	text := "The next nsqd that creates the topic also creates this channel, which then stores every message."
	switch u := c.Unregistered; {
	case u == nil:
	case u.Absent > 0:
		text += fmt.Sprintf(" %s still %s it.", format.Count(u.Absent, "disconnected nsqd"), format.Verb(u.Absent, "has", "have"))
	case u.Expires.IsZero():
		text += " It stays until it is deleted."
	case u.Expires.Sub(at) < time.Minute:
		text += " It expires within an hour."
	default:
		text += " It expires in " + format.Span(u.Expires.Sub(at).Round(time.Minute)) + "."
	}
	return text
}

// registryOnly reports the channels of t that only the registry has, although nsqds have t. It skips a
// channel that a missing nsqd may have.
func (e *evaluation) registryOnly(t *clusterinfo.Topic) {
	if t.Inactive() || t.StaleNodes > 0 {
		return
	}
	for _, c := range t.Channels {
		onAbsentNSQD := c.Unregistered != nil && c.Unregistered.Absent > 0
		mayBeOnMissingNSQD := onAbsentNSQD || len(e.unknownNSQDs) > 0
		if !c.Inactive() || wire.Ephemeral(c.Name) || mayBeOnMissingNSQD {
			continue
		}
		e.add(Problem{Kind: KindRegistryOnly, Severity: Note, Topic: t.Name, Channel: c.Name,
			What: fmt.Sprintf("Channel %s / %s is in the registry, but not on any nsqd.", t.Name, c.Name),
			Why:  RegistryOnly(c, e.view.At), Do: deleteRegistryOnly, Command: e.nsqctl("channel delete", t.Name, c.Name)})
	}
}

// A topicOnNSQD identifies a topic on one nsqd.
type topicOnNSQD struct{ topic, nsqd string }

// Unsettled records the topics in v that an nsqd has and the nsqlookupds do not list for it. It reports
// whether any of them is too recent to count as a problem, because the nsqd may be about to register it.
// A caller that evaluates a single View should then obtain a newer one, for up to ListingGrace.
func (c *Checker) Unsettled(v *clusterinfo.View) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, unsettled := c.observeUnlisted(v)
	return unsettled
}

// observeUnlisted updates c.unlisted from v. It returns, by topic, the nsqds for which both the nsqd and
// its nsqlookupds have confirmed after ListingGrace that the topic is not listed.
func (c *Checker) observeUnlisted(v *clusterinfo.View) (confirmed map[string][]string, unsettled bool) {
	before := c.unlisted
	c.unlisted = make(map[topicOnNSQD]time.Time)
	confirmed = make(map[string][]string)

	status, _ := v.Cluster()
	if status != nil && (status.Leader == "" || status.FailureTolerance < 0) {
		return nil, false // a member may lack the registrations of the others
	}

	for _, n := range v.Nodes {
		if n.State != clusterinfo.Up || n.Stats == nil || clusterinfo.Orphaned(status, n) {
			continue
		}
		observed, known := observedAt(v, n)
		if !known {
			continue
		}

		for _, t := range n.Stats.Topics {
			byName := func(t clusterinfo.ProducerTopic, name string) int { return strings.Compare(t.Topic, name) }
			if _, listed := slices.BinarySearchFunc(n.Topics, t.Name, byName); listed {
				continue
			}

			key := topicOnNSQD{t.Name, n.Address}
			since, ok := before[key]
			if !ok {
				since = v.At
			}
			c.unlisted[key] = since
			if observed.Sub(since) >= ListingGrace {
				confirmed[t.Name] = append(confirmed[t.Name], n.Address)
			} else {
				unsettled = true
			}
		}
	}
	return confirmed, unsettled
}

// observedAt returns the time of the oldest response among n and the nsqlookupds that list it. known is
// false if no responding nsqlookupd lists it.
func observedAt(v *clusterinfo.View, n *clusterinfo.Node) (at time.Time, known bool) {
	at = n.StatsAt
	for _, u := range v.Lookupds {
		if u.State != clusterinfo.Up || !slices.Contains(n.Lookupds, u.Address) {
			continue
		}
		known = true
		if u.AnsweredAt.Before(at) {
			at = u.AnsweredAt
		}
	}
	return at, known
}

// unlistedTopics reports the topics that consumers cannot discover on a registered nsqd.
func (e *evaluation) unlistedTopics() {
	confirmed, _ := e.checker.observeUnlisted(e.view)
	for _, t := range e.view.Topics {
		if nsqds := confirmed[t.Name]; nsqds != nil {
			e.add(Problem{Kind: KindTopicUnlisted, Severity: Degraded, Topic: t.Name,
				What: fmt.Sprintf("Topic %s is on nsqd %s, but the registry does not list it there.", t.Name, format.List(nsqds)),
				Why: "New consumers cannot discover its messages. " +
					"Either the nsqd cannot reach the nsqlookupds, or the topic was deleted only on the nsqlookupds.",
				Do: registerAgain})
		}
	}
}
