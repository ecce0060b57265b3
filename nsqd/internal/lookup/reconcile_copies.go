package lookup

import (
	"slices"

	"nsqraft/internal/api/wire"
)

// A copy is a channel that upstream nsqd would not have: the registry listed it after the topic's
// first query, and no client has subscribed to it or created it on this nsqd. The nsqd does not
// register a copy, so the registry's listing is independent evidence that the channel is wanted.
//
// Removing a copy discards its messages, and an answer can omit a channel that was never deleted: the member
// may lag, or the registry may have lost its data. Each copy therefore has a listing for every nsqlookupd that
// has listed it. A copy is removed only when an answer proves its deletion, and leaves it no listing. If nsqd
// misses that proof, the copy stays until an operator deletes it.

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
	if l.Index > 0 {
		return l.Cluster == a.Cluster && a.Index > l.Index
	}
	// A pending or polled listing has no index. Its nsqlookupd has not restarted while the connection lasts, and
	// otherwise drops a durable name only after a deletion.
	return l.sameProcess(a) && a.current()
}

// sameProcess reports whether a certainly comes from the process that has given the listing.
func (l listing) sameProcess(a answer) bool {
	return l.Address == a.address && l.Cluster == a.Cluster && l.connection == a.connection
}

// reviewCopies updates the listings of the copies from the answers, and returns the existing copies that were deleted
// and that no nsqlookupd lists any longer. addresses are those of all current nsqlookupds. An nsqlookupd that does not
// respond keeps its listing. An abandoned channel counts as deleted, unless the abandonment is provisional.
//
// If an answer cannot decide a removal, its nsqlookupd is recorded in r.doubted, so that it is asked again.
func (r *reconciler) reviewCopies(answers []answer, addresses []string) (remove []string) {
	if len(r.copies) == 0 {
		r.doubted = nil // no removal is left to decide
		return nil
	}

	deleted := make(map[string]bool) // the copies whose deletion an answer proves
	for _, a := range answers {
		known := r.cluster(a.Cluster)
		lagging := known != nil && a.Index < known.Index
		channels := make(map[string]wire.ChannelSettings, len(a.Topic.Channels))
		for _, c := range a.Topic.Channels {
			channels[c.Name] = c
		}

		delete(r.doubted, a.address) // doubt and noteOmitted add the address again if necessary
		for name := range r.copies {
			c, listed := channels[name] // c is zero if the channel is not listed
			if c.Provisional {
				// The abandonment may still be cancelled, so the copy and its listings stay unchanged.
				continue
			}
			if lagging && !c.Pending {
				// The answer decides nothing. An omitted channel may be too new for this member, and a committed channel
				// may have been deleted since. A pending channel does count, because the other members may not know it.
				r.doubt(a.address)
				continue
			}
			if listed && !c.Abandoned {
				r.noteListed(name, a, c.Pending)
			} else if proven := r.noteOmitted(name, a, addresses); proven || c.Abandoned {
				deleted[name] = true
			}
		}
	}

	// The removals are decided after all answers, because any of them may have added a listing. A copy that still has a
	// listing stays.
	for name := range deleted {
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

// noteOmitted removes the listings that the answer a contradicts, and reports whether a proves that the copy's channel
// was deleted. a omits the channel or lists it as abandoned, and is not lagging. addresses are those of all current
// nsqlookupds.
func (r *reconciler) noteOmitted(name string, a answer, addresses []string) (proven bool) {
	before := r.copies[name]
	proven = slices.ContainsFunc(before, func(l listing) bool { return l.deletedBy(a) })

	r.copies[name] = slices.DeleteFunc(slices.Clone(before), func(l listing) bool {
		switch {
		case l.deletedBy(a):
			return true
		case l.Cluster == a.Cluster && l.Index > 0:
			// The cluster was rolled back. Its index will pass the listing's again, which must not count as a proof.
			return true
		case l.sameProcess(a) && !a.current():
			// A current answer can still prove the deletion, but a stream sends nothing more about an unchanged topic.
			r.doubt(a.address)
			return false
		}
		// Either the nsqlookupd has lost the name, or it is no longer configured and would never withdraw its listing.
		return l.Address == a.address || (proven && !slices.Contains(addresses, l.Address))
	})
	r.unsaved = r.unsaved || len(r.copies[name]) < len(before)
	return proven
}

// doubt records that the nsqlookupd must be asked again, because its answer could not decide a removal.
func (r *reconciler) doubt(address string) {
	if r.doubted == nil {
		r.doubted = make(map[string]bool)
	}
	r.doubted[address] = true
}
