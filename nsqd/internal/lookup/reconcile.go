package lookup

import (
	"cmp"
	"maps"
	"slices"

	"nsqraft/internal/api/wire"
)

// A topic must follow the registry's channels and pauses, but the answers that describe them are unreliable.
// They come from several nsqlookupds, late and out of order. A member may lag or be partitioned, and a whole
// registry may have lost its data or been rolled back. Meanwhile, clients create, delete and pause channels
// on this nsqd. Making the topic equal to the latest answer would therefore delete wanted channels with their
// messages, and restore deleted ones.
//
// The reconciler keeps these invariants instead:
//
//   - It removes only copies, and only after a proven deletion. A registry that has lost its data destroys no message.
//   - A channel that was deleted on this nsqd stays deleted, unless an operator declares it again with
//     /channel/create, or the registry has deleted it too and it is in use again. See clusterState.
//   - The answers of one cluster are ordered by their log index, so a lagging member undoes no newer change.
//   - It applies only the changes of the registry's pauses, so a local pause or unpause stays in effect.
//
// It performs no I/O and reads no clock. nsqd/DESIGN.md, "Registry subscription", has the design.

const (
	// maxClusters bounds the clusters that a topic remembers. An nsqlookupd without a data
	// path is a new cluster after each restart.
	maxClusters = 16
	// keptDeletions is how many deleted channels a topic remembers in addition to those that
	// the registry still lists. maxDeletions bounds the total.
	keptDeletions = 1024
	maxDeletions  = 100_000
)

// A phase determines how the next answer about a topic is interpreted.
type phase string

const (
	// phaseFollowing: only changes in the registry are applied.
	phaseFollowing phase = ""
	// phaseNew: the topic has had no answer yet, and takes all channels and pauses.
	phaseNew phase = "new"
	// phaseAdopting: the topic existed while deletions were not recorded. A channel that the
	// registry lists and the topic lacks may have been deleted, so it is treated as deleted.
	phaseAdopting phase = "adopting"
)

// State is the part of a Subscription that must survive a restart. The nsqd stores it as
// JSON, atomically with the topic's channels and pauses.
type State struct {
	Phase    phase          `json:"phase,omitempty"`
	Deleted  []string       `json:"deleted,omitempty"`  // channels, oldest deletion first
	Clusters []clusterState `json:"clusters,omitempty"` // least recently heard first

	Listings map[string][]listing `json:"listings,omitempty"` // by copied channel

	InUse    []string `json:"in_use,omitempty"`   // channels that the registry last listed as committed and not abandoned
	Withheld []string `json:"withheld,omitempty"` // ordinary channels that are not registered
}

// An answer is an event about one topic, with the facts about its source.
type answer struct {
	wire.SubscriptionEvent
	address    string // of the nsqlookupd
	connection uint64 // counts from 1, and changes whenever the nsqlookupd may have restarted
	initial    bool   // upstream nsqd's single query for a new topic would have received it
	untrusted  bool   // its pauses must be ignored
}

// current reports whether a includes everything that its registry had when it was asked.
func (a answer) current() bool { return a.Consistent || a.Cluster == "" }

// A clusterState is the newest answer of one cluster about a topic.
type clusterState struct {
	ID     string   `json:"id"` // "": all nsqlookupds that are polled
	Index  uint64   `json:"index,omitempty"`
	Paused []string `json:"paused,omitempty"` // sorted channels; "" is the topic; never modified
	// Ignored is like Paused, for the names whose pause has changed while the cluster was not trusted.
	Ignored []string `json:"ignored,omitempty"`

	// Fence is an index that was current after the topic's last local deletion; 0: none. A
	// channel declared after Fence was recreated on purpose. A cluster first heard after the
	// deletion gets no fence: restoring a backup into it declares every channel.
	Fence      uint64 `json:"fence,omitempty"`
	NeedsFence bool   `json:"needs_fence,omitempty"`
	// Unlisted has the channels that were deleted on this nsqd, and that the cluster did not list at some later time.
	// They were deleted in the whole cluster, so their return is a new use. It is sorted, and never modified.
	Unlisted []string `json:"unlisted,omitempty"`
}

// An Update lists the changes that a topic must apply to match the registry.
type Update struct {
	Create   []string        // missing channels
	Remove   []string        // copies that the registry has deleted, or lists as abandoned
	Register []string        // existing channels that are no longer withheld
	Withheld []string        // channels that newly stay withheld, because the registry has deleted or abandoned them; sorted
	Paused   map[string]bool // new pause state by existing channel; "" is the topic
	Skipped  []string        // channels that are newly assumed to have been deleted here
	Save     bool            // State has changed and must be stored
	Retain   bool            // consumers may be waiting for the new topic, which must retain its first messages
}

// A reconciler turns the answers about one topic into Updates. It deletes no channel except a copy.
//
// The registry keeps a channel's name after an nsqd deletes the channel, and any nsqd that
// still has the channel registers it again. The presence of a name therefore does not show
// that the channel is wanted, and local deletions are recorded instead.
type reconciler struct {
	mode      ChannelMode
	phase     phase
	clusters  []clusterState    // least recently heard first
	local     map[string]bool   // the topic's durable channels
	missing   map[string]bool   // channels to create, and whether they start paused
	deleted   map[string]uint64 // by channel: the value of deletions at that time
	deletions uint64            // counts the local deletions, and thus orders them
	former    []string          // channels of a deleted topic of the same name
	unsaved   bool              // for the next Update.Save

	copies  map[string][]listing // the local and missing channels that are copies; the slices are never modified
	doubted map[string]bool      // by address; see doubt
	latest  map[string]listed    // by address; kept only while there are deletions to prune

	inUse    []string               // sorted; see wasInUse
	withheld map[string]withholding // the local and missing ordinary channels that are not registered
	released []string               // for the next Update.Register

	// An event that was in transit during a local pause or unpause may be older than that
	// request. The registry's pause of the name is ignored until a later question is answered.
	overridden map[string]uint64 // by channel, "" for the topic: the value of overrides at that time
	overrides  uint64            // counts the local pauses and unpauses
}

// listed holds the channels of one answer, and the value of reconciler.deletions at that time.
type listed struct {
	channels  []wire.ChannelSettings
	deletions uint64
}

func newReconciler(s State, mode ChannelMode) *reconciler {
	r := &reconciler{mode: mode, phase: s.Phase, clusters: slices.Clone(s.Clusters), copies: make(map[string][]listing),
		local: make(map[string]bool), missing: make(map[string]bool), deleted: make(map[string]uint64)}
	maps.Copy(r.copies, s.Listings)
	r.inUse = slices.Sorted(slices.Values(s.InUse))
	for _, name := range s.Withheld {
		r.withhold(name)
	}
	for _, name := range s.Deleted {
		r.exclude(name)
	}
	return r
}

func (r *reconciler) state() *State {
	s := &State{Phase: r.phase, Deleted: r.deletedByAge(), Clusters: slices.Clone(r.clusters), Listings: maps.Clone(r.copies)}
	maps.DeleteFunc(s.Listings, func(name string, _ []listing) bool { return !r.local[name] })
	s.InUse = r.localInUse()
	s.Withheld = slices.DeleteFunc(slices.Sorted(maps.Keys(r.withheld)), func(name string) bool { return !r.local[name] })
	return s
}

func (r *reconciler) deletedByAge() []string {
	return slices.SortedFunc(maps.Keys(r.deleted), func(a, b string) int { return cmp.Compare(r.deleted[a], r.deleted[b]) })
}

// created records that the channel exists, or that it is no longer a copy, and reports whether it
// starts paused.
func (r *reconciler) created(name string, copied bool) (paused bool) {
	if !copied {
		delete(r.copies, name)
	} else if r.copies[name] == nil {
		r.copies[name] = []listing{}
	}
	paused = r.missing[name]
	r.local[name] = true
	delete(r.missing, name)
	delete(r.deleted, name)
	return paused
}

// remove records a local deletion. The fences predate it, so each cluster needs a new one. Polled
// nsqlookupds have no index, and get none.
func (r *reconciler) remove(name string) {
	r.exclude(name)
	for i := range r.clusters {
		c := &r.clusters[i]
		c.Fence = 0
		c.NeedsFence = c.ID != ""
		if at, found := slices.BinarySearch(c.Unlisted, name); found {
			c.Unlisted = slices.Concat(c.Unlisted[:at], c.Unlisted[at+1:])
		}
	}
}

// forget records that the topic neither has nor needs the channel.
func (r *reconciler) forget(name string) {
	delete(r.local, name)
	delete(r.missing, name)
	delete(r.copies, name)
	delete(r.withheld, name)
	delete(r.overridden, name)
}

// exclude records the channel as the newest deletion. Beyond maxDeletions, it forgets the oldest ones.
func (r *reconciler) exclude(name string) {
	r.forget(name)
	r.deletions++
	r.deleted[name] = r.deletions
	if len(r.deleted) > maxDeletions {
		r.prune(maxDeletions-keptDeletions, func(string) bool { return false })
	}
}

// override records a local pause or unpause of a channel, or of the topic if name is empty.
func (r *reconciler) override(name string) {
	if r.overridden == nil {
		r.overridden = make(map[string]uint64)
	}
	r.overrides++
	r.overridden[name] = r.overrides
}

// pruneUnlisted bounds r.deleted, the record of the channels that were deleted on this nsqd. addresses are those of all
// current nsqlookupds.
//
// If a deletion is forgotten while a registry lists the channel, the topic creates the channel again. A deletion may
// therefore be forgotten only if every nsqlookupd has answered since, and none of them lists the channel. Even among
// those deletions, the newest keptDeletions stay.
func (r *reconciler) pruneUnlisted(answers []answer, addresses []string) {
	if len(r.deleted) <= keptDeletions {
		r.latest = nil // there is nothing to prune, so the answers need no memory
		return
	}

	// The nsqlookupds answer at different times, so collect the latest answer of each across calls. An answer
	// that is not current may omit a channel that its registry has.
	if r.latest == nil {
		r.latest = make(map[string]listed)
	}
	for _, a := range answers {
		if a.current() {
			r.latest[a.address] = listed{a.Topic.Channels, r.deletions}
		}
	}
	maps.DeleteFunc(r.latest, func(address string, _ listed) bool { return !slices.Contains(addresses, address) })
	// An nsqlookupd that has not answered may list any channel. Without any nsqlookupd, no answer shows that a channel
	// is unlisted.
	if len(addresses) == 0 || len(r.latest) < len(addresses) {
		return
	}

	stillListed := make(map[string]bool)
	covered := r.deletions // the deletions up to this number precede all answers
	for _, l := range r.latest {
		covered = min(covered, l.deletions)
		for _, c := range l.channels {
			stillListed[c.Name] = true
		}
	}
	// The callback selects the deletions that must stay: those of a listed channel, and those newer than an answer.
	r.prune(keptDeletions, func(name string) bool { return stillListed[name] || r.deleted[name] > covered })
}

// prune forgets all but the newest keep deletions that are not needed.
func (r *reconciler) prune(keep int, needed func(name string) bool) {
	names := slices.DeleteFunc(r.deletedByAge(), needed)
	for _, name := range names[:max(0, len(names)-keep)] {
		delete(r.deleted, name)
	}
}

// cluster returns the state of a cluster, or nil. It is valid until the next reconcile.
func (r *reconciler) cluster(id string) *clusterState {
	if i := slices.IndexFunc(r.clusters, func(c clusterState) bool { return c.ID == id }); i >= 0 {
		return &r.clusters[i]
	}
	return nil
}

// A mark is the state of a reconciler at the time of a request.
type mark struct{ deletions, overrides, index uint64 }

func (r *reconciler) mark(cluster string) mark {
	m := mark{deletions: r.deletions, overrides: r.overrides}
	if c := r.cluster(cluster); c != nil {
		m.index = c.Index
	}
	return m
}

// answered records that a request sent at m was answered. That ends the overrides that preceded the request.
func (r *reconciler) answered(m mark) {
	maps.DeleteFunc(r.overridden, func(_ string, at uint64) bool { return at <= m.overrides })
}

// confirmed records that a request sent at m was answered consistently at index.
func (r *reconciler) confirmed(cluster string, index uint64, m mark) {
	c := r.cluster(cluster)
	if c == nil {
		return
	}
	if index < m.index { // the whole cluster was rolled back, for example to disk snapshots
		// Later answers must not count as lagging, and the cluster may have lost the withheld names.
		c.Index = index
		r.unsaved = true
		for name := range r.withheld {
			r.release(name)
		}
	}
	// The index is a fence only if no channel was deleted since the request was sent.
	if c.NeedsFence && m.deletions == r.deletions {
		c.Fence = index
		c.NeedsFence = false
		r.unsaved = true
	}
}

// reconcile applies answers, which it may reorder and correct, and returns the changes. addresses are those
// of all current nsqlookupds.
func (r *reconciler) reconcile(answers []answer, addresses []string) Update {
	u := Update{Paused: make(map[string]bool)}
	anyCurrent := false
	// The newest answer comes first, so that the older ones of its cluster are recognized as lagging.
	slices.SortFunc(answers, func(a, b answer) int { return cmp.Compare(b.Index, a.Index) })
	for i := range answers {
		answers[i].Topic = r.correctAbandonments(answers[i])
		r.apply(answers[i], &u)
		anyCurrent = anyCurrent || answers[i].current()
	}
	u.Remove = r.reviewCopies(answers, addresses)

	// An adopting topic needs a current answer, because any other may omit a channel that must count as deleted.
	if (r.phase == phaseNew && len(answers) > 0) || (r.phase == phaseAdopting && anyCurrent) {
		r.startFollowing()
	}
	if anyCurrent {
		r.pruneUnlisted(answers, addresses)
	}

	u.Create = slices.Sorted(maps.Keys(r.missing))
	u.Register = r.released
	r.released = nil
	slices.Sort(u.Withheld)
	u.Save = r.unsaved
	r.unsaved = false
	return u
}

// startFollowing ends the first phase. A recreated topic starts with the channels that the
// registry lists, as in upstream NSQ; its other former channels stay deleted.
func (r *reconciler) startFollowing() {
	for _, name := range r.former {
		if _, wanted := r.missing[name]; !wanted && !r.local[name] {
			r.remove(name)
		}
	}
	r.phase = phaseFollowing
	r.former = nil
	r.unsaved = true
}

// apply applies one answer: its pauses, the channels that the topic lacks, and its verdict on the withheld
// channels. Of a lagging member's answer, only pending channels count, because the topic already has a newer
// view of the committed state. apply removes no channel; reviewCopies does that after all answers.
func (r *reconciler) apply(a answer, u *Update) {
	known := r.cluster(a.Cluster)
	lagging := known != nil && a.Index < known.Index
	// A registry cannot know of a deletion if it is polled, or if an existing topic hears from it for the first
	// time, as after a loss of its data. This must be determined before followPauses records the cluster.
	unaware := a.Cluster == "" || (known == nil && r.phase != phaseNew)
	if !lagging {
		known = r.followPauses(a, known, u)
	}
	r.addChannels(a, known, lagging, u)
	if !lagging {
		r.noteUnlisted(a, known)
		r.noteInUse(a)
		r.reviewWithheld(a, unaware, u)
	}
}

// addChannels examines the channels in the answer a, and adds those that the topic must create to r.missing. known is
// the state of the answer's cluster, and is not nil. lagging reports that the topic already has a newer answer from
// that cluster.
func (r *reconciler) addChannels(a answer, known *clusterState, lagging bool, u *Update) {
	// Upstream nsqd creates the channels in the answer to a new topic's first query. They are therefore
	// ordinary channels in every ChannelMode. All later channels are copies.
	firstQuery := a.initial && r.phase == phaseNew
	// The nsqd registers an ordinary channel, which would undo a deletion that a lagging member does not know of yet. A
	// lagging answer therefore creates only copies.
	ordinary := firstQuery && !lagging

	for _, c := range a.Topic.Channels {
		// The newer answer has replaced a lagging member's committed channels. Its pending channels still count,
		// because the other members may not know them.
		outdated := lagging && !c.Pending
		excludedByMode := !firstQuery && !r.mode.copies(c, r.phase) // --follow-channels forbids this copy
		if r.local[c.Name] || outdated || excludedByMode {
			continue
		}

		if deletedHere := r.deleted[c.Name] > 0; deletedHere {
			// The registry keeps a name after its deletion on this nsqd, so being listed does not restore the channel.
			// An operator's later declaration does. Fence is a log index that is known to follow all local
			// deletions of this topic's channels, or 0 if none is known.
			declaredAgain := known.Fence != 0 && c.Declared > known.Fence
			// So does a registration after the name was gone. A pending one may be older than the deletion. The check
			// for an abandoned channel follows below.
			_, wasGone := slices.BinarySearch(known.Unlisted, c.Name)
			if usedAgain := wasGone && !c.Pending; !declaredAgain && !usedAgain {
				continue
			}
		} else if r.phase == phaseAdopting {
			// The topic has no record of its earlier deletions. Each channel that it lacks is therefore recorded as
			// deleted, including an abandoned one.
			r.remove(c.Name)
			u.Skipped = append(u.Skipped, c.Name)
			continue
		}

		// An abandoned channel was deleted elsewhere, so a copy would only collect messages. If the registry cancels a
		// provisional abandonment, a later answer creates the copy. An ordinary channel is created even if it is
		// abandoned, because upstream nsqd would start a new topic with it.
		if ordinary || !c.Abandoned {
			r.want(c, ordinary)
		}
	}
}

// noteUnlisted updates known.Unlisted from a, an answer of that cluster that is not lagging.
func (r *reconciler) noteUnlisted(a answer, known *clusterState) {
	if followsDeletions := known.Fence != 0 && a.Index >= known.Fence; !followsDeletions {
		return
	}
	unlisted := maps.Clone(r.deleted)
	for _, c := range a.Topic.Channels {
		if _, wasGone := slices.BinarySearch(known.Unlisted, c.Name); !wasGone {
			delete(unlisted, c.Name)
		}
	}
	names := slices.Sorted(maps.Keys(unlisted))
	r.unsaved = r.unsaved || !slices.Equal(names, known.Unlisted)
	known.Unlisted = names
}

// want records that the topic must create c, as an ordinary channel or as a copy. Several answers can list the
// channel before it is created. It is then ordinary if any of them says so, and likewise paused.
func (r *reconciler) want(c wire.ChannelSettings, ordinary bool) {
	_, alreadyWanted := r.missing[c.Name]
	if ordinary {
		// The name is inherited from the registry, so it is withheld until reviewWithheld finds it confirmed.
		// If an earlier answer has made the channel ordinary, that answer may already have confirmed it.
		alreadyOrdinary := alreadyWanted && r.copies[c.Name] == nil
		if !alreadyOrdinary {
			r.withhold(c.Name)
		}
		delete(r.copies, c.Name)
	} else if !alreadyWanted {
		r.copies[c.Name] = []listing{} // reviewCopies adds the listings
	}
	delete(r.deleted, c.Name)
	r.missing[c.Name] = r.missing[c.Name] || c.Paused
}

// record stores a as the newest answer of its cluster.
func (r *reconciler) record(a wire.SubscriptionEvent, paused []string) *clusterState {
	c := clusterState{ID: a.Cluster}
	if last := r.cluster(a.Cluster); last != nil {
		c = *last
	}
	r.unsaved = r.unsaved || !slices.Equal(c.Paused, paused)
	c.Index, c.Paused = a.Index, paused

	// Move the cluster to the end, and drop the least recently heard one beyond maxClusters.
	r.clusters = slices.DeleteFunc(r.clusters, func(o clusterState) bool { return o.ID == c.ID })
	r.clusters = append(r.clusters[max(0, len(r.clusters)+1-maxClusters):], c)
	return &r.clusters[len(r.clusters)-1]
}

// unconfirmed reports whether the topic needs a consistent answer from the nsqlookupd at address, a
// member of the cluster.
func (r *reconciler) unconfirmed(address, cluster string) bool {
	c := r.cluster(cluster)
	needsFence := c != nil && c.NeedsFence
	return r.phase == phaseAdopting || needsFence || r.doubted[address] || r.needsConfirmation()
}
