package lookup

import (
	"slices"
	"time"

	"nsqraft/internal/api/wire"
)

// A copy is a channel that upstream nsqd would not have: the registry listed it after the topic's
// first query, and no client has subscribed to it or created it on this nsqd. The nsqd does not
// register a copy, so the registry's listing is independent evidence that the channel is wanted.
//
// Removing a copy discards its messages, and an answer can omit a channel that was never deleted: the member
// may lag, or the registry may have lost its data. Each copy therefore has a listing for every nsqlookupd that
// has listed it. A copy is removed only when a final answer, as noteOmitted defines it, leaves it no listing.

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
	declaredOrNewTopic := c.Declared > 0 || p == phaseNew
	return m == CopyAll || (m == CopyDeclared && declaredOrNewTopic)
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
	if a.Cluster == "" { // a polled nsqlookupd has no index, but has not restarted while its connection lasts
		return l.Cluster == "" && l.Address == a.address && l.connection == a.connection
	}
	return l.Cluster == a.Cluster && l.Index > 0 && a.Index > l.Index
}

// reviewCopies updates the listings of the copies from the answers, and returns the existing copies that no nsqlookupd
// lists any longer. addresses are those of all current nsqlookupds. An nsqlookupd that does not respond keeps its
// listing. An abandoned channel counts as not listed, unless the abandonment is provisional.
//
// An answer that omits a copy is final if the omission cannot be due to lag or to a restart of the nsqlookupd. Only a
// final answer removes listings. If a removal depends on an answer that is not final, the nsqlookupd is recorded in
// r.doubted, so that it is asked again.
func (r *reconciler) reviewCopies(answers []answer, addresses []string) (remove []string) {
	if len(r.copies) == 0 {
		r.doubted = nil // no removal is left to decide
		return nil
	}

	omitted := make(map[string]bool) // the copies that a final answer does not list
	for _, a := range answers {
		known := r.cluster(a.Cluster)
		lagging := known != nil && a.Index < known.Index
		channels := make(map[string]wire.ChannelSettings, len(a.Topic.Channels))
		for _, c := range a.Topic.Channels {
			if finallyAbandoned := c.Abandoned && !c.Provisional; !finallyAbandoned {
				channels[c.Name] = c
			}
		}

		delete(r.doubted, a.address) // doubt and noteOmitted add the address again if necessary
		for name := range r.copies {
			c, listed := channels[name] // c is zero if the channel is not listed
			if c.Provisional {
				// The abandonment may still be cancelled, so the copy and its listings stay unchanged. In particular, no
				// listing may take this answer's index. The abandonment can become permanent at the same index, and only
				// an answer with a higher index than the listing's proves a deletion.
				continue
			}
			if lagging && !c.Pending {
				// The answer decides nothing. An omitted channel may be too new for this member, and a committed channel
				// may have been deleted since. A pending channel does count, because the other members may not know it.
				r.doubt(a.address)
				continue
			}
			if listed {
				r.noteListed(name, a, c.Pending)
			} else if final := r.noteOmitted(name, a, addresses); final {
				omitted[name] = true
			}
		}
	}

	// The removals are decided after all answers, because any of them may have added a listing. A copy that still has a
	// listing stays.
	for name := range omitted {
		if len(r.copies[name]) > 0 {
			continue
		}
		if r.local[name] { // otherwise the copy has not been created yet
			remove = append(remove, name)
		}
		r.forget(name)
	}
	slices.Sort(remove)
	return remove
}

// noteListed records that a lists the copy. It replaces the previous listing of the same nsqlookupd. The state
// needs no write if only the index or the connection of that listing has changed.
func (r *reconciler) noteListed(name string, a answer, pending bool) {
	l := listing{Address: a.address, Cluster: a.Cluster, connection: a.connection}
	if !pending {
		l.Index = a.Index
	}
	listings := []listing{l}
	unchanged := false
	for _, old := range r.copies[name] {
		if old.Address == l.Address {
			unchanged = old.Cluster == l.Cluster && (old.Index == 0) == (l.Index == 0)
			continue
		}
		if old.Cluster == l.Cluster && old.Index == 0 { // a pending name is now committed
			old.Index = l.Index
		}
		listings = append(listings, old)
	}
	r.copies[name] = listings
	r.unsaved = r.unsaved || !unchanged
}

// noteOmitted records that the answer a omits the copy with the given name. a must not be lagging. addresses are those
// of all current nsqlookupds.
//
// It reports whether a is final, which means that the omission is not just due to a restart in which the nsqlookupd
// lost the name. Only a final answer removes listings.
func (r *reconciler) noteOmitted(name string, a answer, addresses []string) (final bool) {
	before := r.copies[name]
	configured := func(l listing) bool { return slices.Contains(addresses, l.Address) }

	// An answer is final in two cases. A settled answer is current, and its nsqlookupd has been connected for
	// settleTime, in which the other nsqds would have registered a lost name again. Alternatively, the answer proves a
	// deletion: the same registry has listed the channel before, and has not lost its data since.
	settled := a.settled && a.current()
	final = settled || slices.ContainsFunc(before, func(l listing) bool { return l.deletedBy(a) })
	if final {
		// Three kinds of listings are removed. A proven deletion removes the listings that preceded it, from any member
		// of the cluster. A settled answer removes only its sender's listing. The listing of an nsqlookupd that is no
		// longer configured is removed too, because no answer will ever withdraw it.
		r.copies[name] = slices.DeleteFunc(slices.Clone(before), func(l listing) bool {
			withdrawn := settled && l.Address == a.address
			return l.deletedBy(a) || withdrawn || !configured(l)
		})
		r.unsaved = r.unsaved || len(r.copies[name]) < len(before)
	}

	// A stream sends nothing more about an unchanged topic. doubt therefore schedules another question if the removal
	// depends on a later answer from this nsqlookupd. That is the case if its own listing remains. It is also the case
	// if no configured nsqlookupd lists the copy, so that only a final answer is missing.
	left := r.copies[name]
	ownListingRemains := slices.ContainsFunc(left, func(l listing) bool { return l.Address == a.address })
	unlistedButNotFinal := !final && !slices.ContainsFunc(left, configured)
	if ownListingRemains || unlistedButNotFinal {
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
