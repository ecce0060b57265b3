package clusterinfo

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/escape"
)

// nsqctl and nsqadmin change topics and channels in the same steps. They show the result of Client.Plan,
// plan again after the confirmation, call CheckScope, and pass the new plans to Client.Apply.

const (
	// previewRequests is the number of plans whose copies are counted concurrently.
	previewRequests = 16
	// maxSentences limits the result of Summarize.
	maxSentences = 10
)

// stoppedNSQDWarning precedes the deletion of channels that only the registry has. The registry has no record of
// an nsqd that exited empty, and that nsqd does not register a deleted channel when it returns.
const stoppedNSQDWarning = "A stopped nsqd may still need an inactive channel, " +
	"because the registry does not record the channels of an nsqd that exited empty. " +
	"After the deletion, the other nsqds store no messages for that channel until a consumer subscribes or you create it again."

// A Verb is what an Action does. The plan of the zero Verb only locates the queue, and must not be applied.
type Verb string

// The values of Verb.
const (
	Create  Verb = "create"
	Pause   Verb = "pause"
	Unpause Verb = "unpause"
	Empty   Verb = "empty"
	Delete  Verb = "delete"
)

// Discards reports whether the verb discards messages, and therefore requires confirmation.
func (v Verb) Discards() bool { return v == Empty || v == Delete }

// An Action is a change of a topic, or of a channel if Channel is not empty.
type Action struct {
	Verb           Verb
	Topic, Channel string
	Only           []string // restricts the action to the nsqds with these HTTP addresses; nil: no restriction
}

// Name returns "topic" or "topic/channel".
func (a Action) Name() string { return strings.TrimSuffix(a.Topic+"/"+a.Channel, "/") }

// A Plan has the targets and the consequences of an Action.
type Plan struct {
	Action
	NSQDs     []Holding     // the nsqds that receive the action
	Copies    CopiesPreview // the effect on the copies of absent primaries
	Consumers int64         // of the affected channels
	Channels  int           // number of affected channels
	Warnings  []string      // sentences that the user should read before confirming
	Caveats   []string      // sentences about what remains undone even if every daemon succeeds

	holders       []string // see Targets.Holders
	keepsRegistry bool     // the action is not sent to the nsqlookupds
}

// A Holding is one nsqd's part of a Plan.
type Holding struct {
	NSQD     string // HTTP address
	Messages int64  // in the affected queues, including in-flight and deferred messages
	Stale    bool   // the nsqd does not respond, so Messages is the last known number
}

// Addresses returns the HTTP addresses of p.NSQDs. The result is not nil.
func (p *Plan) Addresses() []string {
	addresses := make([]string, len(p.NSQDs))
	for i, h := range p.NSQDs {
		addresses[i] = h.NSQD
	}
	return addresses
}

// Found reports whether an nsqd or a copy has the queue, or may have it.
func (p *Plan) Found() bool { return len(p.NSQDs)+len(p.Copies.Primaries) > 0 }

// OnNSQDs returns the number of affected messages on p.NSQDs.
func (p *Plan) OnNSQDs() (messages int64) {
	for _, h := range p.NSQDs {
		messages += h.Messages
	}
	return messages
}

// Messages returns the number of affected messages. Those of an absent primary and its copy count once.
func (p *Plan) Messages() int64 {
	onlyInCopies := p.Copies.Messages
	for _, h := range p.NSQDs {
		if slices.Contains(p.Copies.Primaries, h.NSQD) {
			onlyInCopies -= h.Messages
		}
	}
	return p.OnNSQDs() + max(0, onlyInCopies)
}

// Plan returns one Plan for each action, and changes nothing. v must be current; see Client.Reread.
func (c *Client) Plan(ctx context.Context, v *View, actions ...Action) []*Plan {
	holders := sync.OnceValue(func() []string { return c.CopyHolders(ctx, v) })
	plans := make([]*Plan, len(actions))
	turns := make(chan struct{}, previewRequests)
	var wg sync.WaitGroup
	for i, a := range actions {
		p := v.Plan(a)
		plans[i] = p
		if !a.Verb.Discards() || a.Only != nil {
			continue
		}
		turns <- struct{}{}
		wg.Go(func() {
			defer func() { <-turns }()
			p.holders = holders()
			p.Copies = c.PreviewCopies(ctx, v, p.holders, Discard{Topic: a.Topic, Channel: a.Channel, Empty: a.Verb == Empty})
		})
	}
	wg.Wait()
	return plans
}

// Plan is like Client.Plan, but sends no request and therefore omits the copies of absent primaries.
func (v *View) Plan(a Action) *Plan {
	p := &Plan{Action: a}
	t := v.Topic(a.Topic)
	if t == nil {
		t = &Topic{Name: a.Topic}
	}

	t = v.withoutOtherClusters(t, p)

	if a.Verb == Create {
		for _, address := range v.creators(a, t) {
			p.NSQDs = append(p.NSQDs, Holding{NSQD: address})
		}
		return p
	}

	// A pause of some nsqds must not affect future ones.
	p.keepsRegistry = a.Only != nil && !a.Verb.Discards()
	p.addHoldings(t)

	if a.Verb == Delete && t.OnlyReceiver(a.Channel) {
		p.Warnings = append(p.Warnings, fmt.Sprintf("This is the last channel of %s. "+
			"New messages will be queued in the topic and delivered to the next channel that is created.", a.Topic))
	}
	if a.Verb == Delete && a.Only == nil && p.Channels > 0 && len(p.NSQDs) == 0 {
		p.Warnings = append(p.Warnings, stoppedNSQDWarning)
	}
	if a.Verb == Pause && a.Only == nil {
		if warning := v.Distrust(v.Nodes).Warning("the registry's pauses"); warning != "" {
			p.Caveats = append(p.Caveats, "The pause is sent to each nsqd that has the queue now. "+
				"It may not reach an nsqd that creates the queue later: "+warning+".")
		}
	}
	return p
}

// inOtherCluster reports whether n is not registered here, and belongs to other clusters. The View has such an nsqd if
// the registry was restored from another cluster's backup, which records the nsqd as absent.
func (v *View) inOtherCluster(n *Node) bool {
	if n.GoneSince.IsZero() || n.Copies == nil || len(n.Copies.Clusters) == 0 {
		return false
	}
	_, answered := v.Cluster()
	return answered != nil && !slices.ContainsFunc(v.Lookupds, func(l *Lookupd) bool {
		return l.Cluster != nil && slices.Contains(n.Copies.Clusters, l.Cluster.ClusterID)
	})
}

// withoutOtherClusters returns a copy of t without the nsqds of other clusters, and adds a caveat for each to p.
func (v *View) withoutOtherClusters(t *Topic, p *Plan) *Topic {
	own := *t
	own.Nodes = slices.DeleteFunc(slices.Clone(t.Nodes), func(on *TopicOnNode) bool {
		skipped := v.inOtherCluster(on.Node) && !slices.Contains(p.Only, on.Node.Address)
		if skipped {
			p.Caveats = append(p.Caveats, fmt.Sprintf("nsqd %s is left unchanged, because it belongs to another cluster.", on.Node.Address))
		}
		return skipped
	})
	return &own
}

// creators returns the nsqds on which a creates t or its channel. As in upstream nsqadmin, the other nsqds
// learn of it from the nsqlookupds with their first message.
func (v *View) creators(a Action, t *Topic) (nsqds []string) {
	switch {
	case a.Only != nil:
		return a.Only
	case len(v.Lookupds) == 0:
		for _, n := range v.Nodes {
			nsqds = append(nsqds, n.Address)
		}
	case a.Channel != "":
		for _, on := range t.Nodes {
			nsqds = append(nsqds, on.Node.Address)
		}
	}
	return nsqds
}

// AddCreators adds every running nsqd to p, a plan that creates a channel, if only a registry in memory would have the
// channel. That registry would forget the channel at a restart, and the channel would then miss its messages.
func (v *View) AddCreators(p *Plan) {
	durable := !wire.Ephemeral(p.Topic) && !wire.Ephemeral(p.Channel)
	if len(p.NSQDs) > 0 || !durable || !v.registryInMemory() {
		return
	}
	for _, n := range v.Nodes {
		if registered := n.State == Up && n.GoneSince.IsZero(); registered {
			p.NSQDs = append(p.NSQDs, Holding{NSQD: n.Address})
		}
	}
}

// registryInMemory reports whether the registry is a standalone nsqlookupd that reports no data directory.
func (v *View) registryInMemory() bool {
	c, _ := v.Cluster()
	return c != nil && c.Role == "alone" && len(c.Members) == 1 && c.Members[0].DataBytes == 0
}

// addHoldings adds the nsqds of t that have the queue. These include all that do not respond, because their
// channels are unknown.
func (p *Plan) addHoldings(t *Topic) {
	channels := make(map[string][]*ChannelStats) // the affected ones, by nsqd
	for _, c := range t.Channels {
		if c.Name == p.Channel || (p.Channel == "" && p.Verb != Empty) {
			p.Channels++
			for _, on := range c.Nodes {
				channels[on.Node.Address] = append(channels[on.Node.Address], on.Stats)
			}
		}
	}

	var keptByTopic int64
	for _, on := range t.Nodes {
		h := Holding{NSQD: on.Node.Address, Stale: on.Node.Stale()}
		if p.Channel != "" && channels[h.NSQD] == nil && !h.Stale {
			continue
		}
		if p.Only != nil && !slices.Contains(p.Only, h.NSQD) {
			// A deletion from the registry would hide this nsqd's queue from consumers.
			p.keepsRegistry = p.keepsRegistry || p.Verb == Delete
			continue
		}

		if p.Channel == "" {
			h.Messages = on.Stats.Depth
		}
		for _, c := range channels[h.NSQD] {
			h.Messages += c.Unfinished()
			p.Consumers += on.Node.consumers(c)
			keptByTopic += c.TopicDepth
		}
		p.NSQDs = append(p.NSQDs, h)

		if p.Verb.Discards() && h.Stale && on.Node.State != Unknown {
			p.Warnings = append(p.Warnings, unreachableWarning(on.Node, h.Messages))
		}
	}

	if p.Verb.Discards() && p.Channel != "" && keptByTopic > 0 {
		p.Caveats = append(p.Caveats, fmt.Sprintf("Topic %s still keeps %s for its first consumer, "+
			"because %s is only a copy from the registry there. To discard them, run: nsqctl topic empty %s",
			p.Topic, format.Count(keptByTopic, "message"), p.Channel, wire.NameArguments("", escape.ShellWord(p.Topic))))
	}
}

func unreachableWarning(n *Node, messages int64) string {
	kept := "messages"
	if n.Stats != nil {
		kept = format.Count(messages, "message")
	}
	return fmt.Sprintf("%s is unreachable and keeps its %s. Repeat the action when it is reachable.", n.Address, kept)
}

// Warnings returns the warnings of plans, including those about copies, as Summarize does.
func Warnings(plans ...*Plan) []string {
	var copies, others []string
	for _, p := range plans {
		copies = append(copies, p.Copies.Warnings...)
		others = append(others, p.Warnings...)
	}
	return Summarize(append(copies, others...))
}

// Caveats returns the caveats of plans, as Summarize does.
func Caveats(plans ...*Plan) []string {
	var all []string
	for _, p := range plans {
		all = append(all, p.Caveats...)
	}
	return Summarize(all)
}

// Summarize returns the first ten distinct warnings, followed by a sentence with the number of the others.
func Summarize(warnings []string) (distinct []string) {
	seen := make(map[string]bool)
	for _, w := range warnings {
		if !seen[w] && len(distinct) < maxSentences {
			distinct = append(distinct, w)
		}
		seen[w] = true
	}
	if more := len(seen) - len(distinct); more > 0 {
		distinct = append(distinct, "Omitted "+format.Count(more, "more warning")+".")
	}
	return distinct
}

// Scope returns a short text that identifies the queues of plans and the nsqds whose messages they affect.
// It does not depend on the number of messages, which changes constantly.
func Scope(plans ...*Plan) string {
	h := sha256.New()
	for _, p := range plans {
		fmt.Fprintln(h, p.Verb, p.Name(), sortedSet(append(p.Addresses(), p.Copies.Primaries...)))
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// ErrScopeChanged is the error of CheckScope.
var ErrScopeChanged = errors.New("the affected queues or their nsqds have changed since the confirmation was shown")

// CheckScope returns ErrScopeChanged unless plans have the Scope that the user has confirmed.
func CheckScope(confirmed string, plans ...*Plan) error {
	if Scope(plans...) != confirmed {
		return ErrScopeChanged
	}
	return nil
}

// Apply performs p, and returns the results as CreateTopic does. For lookupds, see Targets.
func (c *Client) Apply(ctx context.Context, lookupds []string, p *Plan) []Result {
	to := Targets{Lookupds: lookupds, NSQDs: p.Addresses(), Holders: p.holders}
	if p.keepsRegistry {
		to.Lookupds = nil
	}
	switch {
	case p.Verb == Create && p.Channel == "":
		return c.CreateTopic(ctx, to, p.Topic)
	case p.Verb == Create:
		return c.CreateChannel(ctx, to, p.Topic, p.Channel)
	case p.Verb == Delete && p.keepsRegistry:
		asked := c.denials(ctx, lookupds)
		return append(asked, to.onNSQDs(asked, func(nsqd string) error { return c.delete(ctx, nsqd, object{p.Topic, p.Channel}) })...)
	case p.Verb == Delete && p.Channel == "":
		return c.DeleteTopic(ctx, to, p.Topic)
	case p.Verb == Delete:
		return c.DeleteChannel(ctx, to, p.Topic, p.Channel)
	case p.Verb == Empty:
		return c.Empty(ctx, to, p.Topic, p.Channel)
	}
	return c.Pause(ctx, to, p.Topic, p.Channel, p.Verb == Pause)
}
