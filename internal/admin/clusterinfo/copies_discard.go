package clusterinfo

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"sync"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

// A connected primary passes a deletion or emptying on to its replica. The copy of a disconnected
// primary must be changed directly, because its failover would otherwise restore the queue.

// KindReplica is the Kind of a Result that concerns the copies on an nsqd, and not its own queues.
const KindReplica = "replica"

// A Discard is the deletion or emptying of a topic, or of a channel if Channel is not empty.
type Discard struct {
	Topic, Channel string
	Empty          bool // otherwise a deletion
}

// An UnreachedCopiesError reports copies that may have a queue and could not be changed.
type UnreachedCopiesError struct {
	Primaries []string // HTTP addresses
}

func (e *UnreachedCopiesError) Error() string {
	return "it cannot change its copy of nsqd " + format.List(e.Primaries) + " now, so a failover may restore the messages"
}

// CopyHolders returns the responding nsqds that store a copy of a disconnected primary, or may have imported
// one since v. It asks those that have any copy in v again, because a primary may have disconnected since.
func (c *Client) CopyHolders(ctx context.Context, v *View) (holders []string) {
	var asked []string
	for _, n := range v.Nodes {
		if !n.Stale() && n.Copies != nil && len(n.Copies.Kept) > 0 && !v.inOtherCluster(n) {
			asked = append(asked, n.Address)
		}
	}

	var mu sync.Mutex
	onEach(KindReplica, asked, func(address string) error {
		copies, err := c.Copies(ctx, address)
		if err != nil {
			copies = v.Node(address).Copies
		}
		gone := func(before cluster.Kept) bool {
			return !slices.ContainsFunc(copies.Kept, func(k cluster.Kept) bool { return k.ID == before.ID })
		}
		if slices.ContainsFunc(copies.Kept, disconnected) || slices.ContainsFunc(v.Node(address).Copies.Kept, gone) {
			mu.Lock()
			defer mu.Unlock()
			holders = append(holders, address)
		}
		return nil
	})

	slices.Sort(holders)
	return holders
}

func disconnected(k cluster.Kept) bool { return !k.Connected }

// discardOn applies d to the copies on each of holders, or only counts if dry is set. The slices are
// parallel to holders.
func (c *Client) discardOn(ctx context.Context, holders []string, d Discard, dry bool) ([]Result, []cluster.Discarded) {
	path, query := "/copies/delete", url.Values{"topic": {d.Topic}}
	if d.Empty {
		path = "/copies/empty"
	}
	if d.Channel != "" {
		query.Set("channel", d.Channel)
	}
	if dry {
		query.Set("dry_run", "true")
	}

	answers := make([]cluster.Discarded, len(holders))
	return onEach(KindReplica, holders, func(address string) error {
		answer := &answers[slices.Index(holders, address)]
		q := request{method: http.MethodPost, path: path, query: query, again: true}
		q.read = func(body io.Reader, _ http.Header) error { return json.NewDecoder(body).Decode(answer) }
		switch err := c.do(ctx, address, &q); {
		case err != nil:
			return err
		case len(answer.Unreached) > 0:
			return &UnreachedCopiesError{answer.Unreached}
		}
		return nil
	}), answers
}

// discardCopies applies d to the copies on t.Holders. It then applies d to the holders' own queues, unless
// they are in t.NSQDs, because a failover may have created these since t was determined. A holder has a Result
// if a copy had the queue or if it fails.
func (c *Client) discardCopies(ctx context.Context, t Targets, d Discard) (results []Result) {
	all, answers := c.discardOn(ctx, t.Holders, d, false)
	imported := onEach(KindReplica, t.Holders, func(address string) error {
		if slices.Contains(t.NSQDs, address) || all[slices.Index(t.Holders, address)].Err != nil {
			return nil
		} else if d.Empty {
			return ignoreMissing(c.change(ctx, address, object{d.Topic, d.Channel}, "empty"))
		}
		return c.delete(ctx, address, object{d.Topic, d.Channel})
	})
	for i, r := range all {
		r.Err = cmp.Or(r.Err, imported[i].Err)
		if len(answers[i].Primaries) > 0 || r.Err != nil {
			results = append(results, r)
		}
	}
	return results
}

// A CopiesPreview describes what a Discard does about the messages of absent nsqds.
type CopiesPreview struct {
	Messages  int64    // in the copies that it reaches, counted per channel
	Primaries []string // sorted addresses of the absent nsqds whose copies have the queue
	Warnings  []string // sentences about the places from which the queue or its messages may return
}

// Add adds the preview of another Discard to p.
func (p *CopiesPreview) Add(other CopiesPreview) {
	p.Messages += other.Messages
	p.Primaries = sortedSet(append(p.Primaries, other.Primaries...))
	p.Warnings = sortedSet(append(p.Warnings, other.Warnings...))
}

// PreviewCopies counts the messages that d discards on holders, the result of CopyHolders. It changes
// nothing.
func (c *Client) PreviewCopies(ctx context.Context, v *View, holders []string, d Discard) (p CopiesPreview) {
	if (object{d.Topic, d.Channel}).check() != nil {
		return p
	}

	results, answers := c.discardOn(ctx, holders, d, true)
	var unreached []string
	for i, r := range results {
		// The copy of a serving primary is outdated, and the primary's own queue is counted elsewhere.
		absent := slices.DeleteFunc(answers[i].Primaries, func(primary string) bool { return !copyOfAbsent(v, r.Address, primary) })
		if len(absent) > 0 {
			p.Messages += answers[i].Messages
			p.Primaries = append(p.Primaries, absent...)
		}
		if r.Err != nil {
			unreached = append(unreached, r.Address)
		}
	}
	p.Primaries = sortedSet(p.Primaries)

	unreached = sortedSet(append(unreached, v.silentHolders()...))
	if unreached != nil {
		p.Warnings = append(p.Warnings, fmt.Sprintf("The copies on nsqd %s cannot be reached now. "+
			"A failover may restore the messages; repeat the action when that nsqd is available.", format.List(unreached)))
	}
	if absent := v.mayRestore(d, p.Primaries); absent != nil {
		what := "queue"
		if d.Empty {
			what = "messages"
		}
		p.Warnings = append(p.Warnings, fmt.Sprintf("The absent nsqd %s may restore the %s from its own disk. "+
			"Repeat the action if it returns.", format.List(absent), what))
	}
	return p
}

// copyOfAbsent reports whether holder stores a copy for an nsqd at that address that does not serve it.
func copyOfAbsent(v *View, holder, primary string) bool {
	if n := v.Node(holder); n != nil && n.Copies != nil {
		if slices.ContainsFunc(n.Copies.Kept, func(k cluster.Kept) bool { return k.Owner == primary && !v.Serving(k.ID, primary) }) {
			return true
		}
	}
	return !v.Serving("", primary)
}

// silentHolders returns the nsqds that do not respond and are known to store a copy of an absent primary.
func (v *View) silentHolders() (holders []string) {
	if c, _ := v.Cluster(); c != nil {
		for _, k := range slices.Concat(c.Kept, c.Disconnected) {
			if v.Responding(k.KeeperID, k.Keeper) == nil {
				holders = append(holders, k.Keeper)
			}
		}
	}
	for _, n := range v.Nodes {
		if n.Stale() && !v.FailedOver(n) && n.Copies != nil &&
			slices.ContainsFunc(n.Copies.Kept, func(k cluster.Kept) bool { return k.Messages > 0 && !v.Serving(k.ID, k.Owner) }) {
			holders = append(holders, n.Address)
		}
	}
	return holders
}

// mayRestore returns the absent nsqds that d does not reach and that may have its queue on disk. An nsqd
// whose topics are known is not among them, because the action is sent to it and fails. reached are the
// primaries whose copies d changes; such a primary drops the discarded messages when it returns.
func (v *View) mayRestore(d Discard, reached []string) (absent []string) {
	for _, n := range v.Nodes {
		if !n.departed() {
			continue
		}
		mayHaveQueue := n.Stats == nil || (n.failedOver && n.Stats.hasTopic(d.Topic))
		emptiedOnReplica := d.Empty && v.FailedOver(n) // the replica has taken over its messages
		if mayHaveQueue && !emptiedOnReplica {
			absent = append(absent, n.Address)
		}
	}
	if d.Empty {
		return sortedSet(slices.DeleteFunc(absent, func(address string) bool { return slices.Contains(reached, address) }))
	}
	for _, address := range reached {
		if v.Responding("", address) == nil {
			absent = append(absent, address)
		}
	}
	return sortedSet(absent)
}

func (s *NodeStats) hasTopic(name string) bool {
	return slices.ContainsFunc(s.Topics, func(t *TopicStats) bool { return t.Name == name })
}

// sortedSet sorts list and removes its duplicates. It returns nil for an empty list.
func sortedSet(list []string) []string {
	if len(list) == 0 {
		return nil
	}
	slices.Sort(list)
	return slices.Compact(list)
}
