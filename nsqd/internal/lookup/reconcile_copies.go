package lookup

import (
	"slices"
	"time"

	"nsqraft/internal/api/wire"
)

// A copy is a channel that upstream nsqd would not have: the registry listed it after the topic's
// first query, and no client has subscribed to it or created it on this nsqd. The nsqd does not
// register a copy, so the registry's listing is independent evidence that the channel is wanted.

// settleTime is how long an nsqlookupd must have been connected before its not listing a channel
// is taken as final. After a restart it may have lost the name, and upstream nsqds register again
// within 30 s.
const settleTime = time.Minute

// A ChannelMode selects the channels that are copied from the registry. The zero value is CopyAll.
type ChannelMode int

const (
	CopyAll      ChannelMode = iota
	CopyDeclared             // only those that /channel/create added, unless the topic is new
	CopyNone                 // upstream's rule
)

// ChannelModes maps the values of --follow-channels to their modes. Empty means the default.
var ChannelModes = map[string]ChannelMode{"": CopyAll, "all": CopyAll, "declared": CopyDeclared, "none": CopyNone}

// copies reports whether a topic in the given phase copies the channel.
func (m ChannelMode) copies(c wire.ChannelSettings, p phase) bool {
	return m == CopyAll || (m == CopyDeclared && (c.Declared > 0 || p == phaseNew))
}

// A listing records that one nsqlookupd has listed a copy.
type listing struct {
	Address string `json:"address"`
	Cluster string `json:"cluster,omitempty"` // "": the nsqlookupd is polled
	Index   uint64 `json:"index,omitempty"`   // at which the channel was committed; 0: pending or polled

	connection uint64 // see answer.connection; 0 after a restart
}

// deletedBy reports whether a, which omits the channel, proves that it was deleted since l. A
// registry that has lost its data proves nothing: it has another cluster ID, a lower index or a new
// connection.
func (l listing) deletedBy(a answer) bool {
	if a.Cluster == "" {
		return l.Cluster == "" && l.Address == a.address && l.connection == a.connection
	}
	return l.Cluster == a.Cluster && l.Index > 0 && a.Index > l.Index
}

// reviewCopies updates the listings of the copies from the answers, and returns the existing copies
// that no nsqlookupd lists any longer. addresses are those of all current nsqlookupds. One that does
// not respond keeps its listing. An abandoned channel counts as not listed, unless that is provisional.
func (r *reconciler) reviewCopies(answers []answer, addresses []string) (remove []string) {
	if len(r.copies) == 0 {
		r.doubted = nil
		return nil
	}

	omitted := make(map[string]bool)
	for _, a := range answers {
		known := r.cluster(a.Cluster)
		lagging := known != nil && a.Index < known.Index
		channels := make(map[string]wire.ChannelSettings, len(a.Topic.Channels))
		for _, c := range a.Topic.Channels {
			if finallyAbandoned := c.Abandoned && !c.Provisional; !finallyAbandoned {
				channels[c.Name] = c
			}
		}

		delete(r.doubted, a.address)
		for name := range r.copies {
			c, listed := channels[name]
			currentlyListed := listed && (c.Pending || !lagging)
			switch {
			case c.Provisional: // the final answer can have the same index, so the listing must keep an earlier one
			case currentlyListed:
				r.noteListed(name, a, c.Pending)
			case lagging:
				r.doubt(a.address)
			case r.noteOmitted(name, a, addresses):
				omitted[name] = true
			}
		}
	}

	// The decision follows all answers, because a later one may still list the channel.
	for name := range omitted {
		if len(r.copies[name]) > 0 {
			continue
		}
		if r.local[name] {
			remove = append(remove, name)
		}
		r.forget(name)
	}
	slices.Sort(remove)
	return remove
}

// noteListed records that a lists the copy.
func (r *reconciler) noteListed(name string, a answer, pending bool) {
	l := listing{Address: a.address, Cluster: a.Cluster, connection: a.connection}
	if !pending {
		l.Index = a.Index
	}
	listings, known := []listing{l}, false
	for _, old := range r.copies[name] {
		if old.Address == l.Address {
			known = old.Cluster == l.Cluster && (old.Index == 0) == (l.Index == 0)
			continue
		}
		if old.Cluster == l.Cluster && old.Index == 0 { // a pending name is now committed
			old.Index = l.Index
		}
		listings = append(listings, old)
	}
	r.copies[name], r.unsaved = listings, r.unsaved || !known
}

// noteOmitted records that a does not list the copy, and reports whether that answer is final.
func (r *reconciler) noteOmitted(name string, a answer, addresses []string) (final bool) {
	settled, before := a.settled && a.current(), r.copies[name]
	configured := func(l listing) bool { return slices.Contains(addresses, l.Address) }
	final = settled || slices.ContainsFunc(before, func(l listing) bool { return l.deletedBy(a) })
	if final {
		r.copies[name] = slices.DeleteFunc(slices.Clone(before), func(l listing) bool {
			return l.deletedBy(a) || (settled && l.Address == a.address) || !configured(l)
		})
		r.unsaved = r.unsaved || len(r.copies[name]) < len(before)
	}
	left := r.copies[name]
	if slices.ContainsFunc(left, func(l listing) bool { return l.Address == a.address }) ||
		(!final && !slices.ContainsFunc(left, configured)) {
		r.doubt(a.address)
	}
	return final
}

// doubt records that the nsqlookupd must be asked again, because its answer could not decide a removal.
func (r *reconciler) doubt(address string) {
	if r.doubted == nil {
		r.doubted = make(map[string]bool)
	}
	r.doubted[address] = true
}
