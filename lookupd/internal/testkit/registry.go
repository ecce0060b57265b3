// Package testkit has the fakes and clients that the tests of nsqlookupd's packages share. It does not
// import the front ends, so that their internal tests can use it. Package simcluster assembles them.
package testkit

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/version"
	"nsqraft/lookupd/internal/replica"
)

// Registry is a fake replica.Registry of the member "n1" in epoch 1. By default, it applies each
// mutation immediately. While it is in use, access the exported fields through Set.
type Registry struct {
	Err             error             // the error of Submit and Consistent
	NotReady        bool              // Readable fails
	FarBehind       bool              // the result of Lagging
	Panics          bool              // View panics
	Held            bool              // proposals wait for Release
	Sent            bool              // held proposals count as sent, so their outcome is unknown after a timeout
	StaleView       *fsm.View         // if not nil, the result of View until Readable or Consistent succeeds
	ConsistentReads int               // the number of calls of Consistent
	Fresh           replica.Freshness // the result of Freshness
	Supported       uint32            // the newest command set that Submit accepts

	mu       sync.Mutex
	fsm      *fsm.Registry
	index    uint64
	sequence uint64
	serial   uint64
	applied  []*fsmpb.Mutation
	changed  chan struct{}
	holding  []heldProposal
}

type heldProposal struct {
	*replica.Proposal
	mutation *fsmpb.Mutation
	sent     bool
}

// NewRegistry returns an empty Registry that has a leader and supports all mutations.
func NewRegistry() *Registry {
	return &Registry{fsm: fsm.New(), changed: make(chan struct{}), Fresh: replica.Freshness{LeaderKnown: true}, Supported: fsm.CommandSet}
}

// Set calls change with the registry locked.
func (r *Registry) Set(change func(*Registry)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(r)
}

// Lag freezes the result of View until Readable or Consistent succeeds.
func (r *Registry) Lag() { r.Set(func(r *Registry) { r.StaleView = r.fsm.View() }) }

// Release applies the held proposals and clears Held.
func (r *Registry) Release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.holding {
		r.applyLocked(p)
	}
	r.holding, r.Held = nil, false
}

func (r *Registry) View() *fsm.View {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Panics {
		panic("injected panic")
	}
	if r.StaleView != nil {
		return r.StaleView
	}
	return r.fsm.View()
}

func (r *Registry) Readable(context.Context) (*fsm.View, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.NotReady {
		return nil, replica.ErrNotReady
	}
	r.StaleView = nil
	return r.fsm.View(), nil
}

func (r *Registry) Consistent(context.Context) (*fsm.View, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ConsistentReads++
	if r.Err != nil {
		return nil, r.Err
	}
	r.StaleView = nil
	return r.fsm.View(), nil
}

func (r *Registry) Changed(v *fsm.View) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if v.Index() < r.fsm.View().Index() {
		now := make(chan struct{})
		close(now)
		return now
	}
	return r.changed
}

func (r *Registry) Freshness() replica.Freshness {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Fresh
}

func (r *Registry) Lagging() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.FarBehind
}

func (r *Registry) Now() time.Time                    { return time.Now() }
func (r *Registry) Tombstoned(at time.Time) time.Time { return at }

func (r *Registry) Submit(ctx context.Context, m *fsmpb.Mutation) *replica.Proposal {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := heldProposal{replica.NewProposal(ctx, m), m, false}
	switch {
	case fsm.CommandSetOf(m) > r.Supported:
		p.Resolve(0, replica.ErrOlderMember)
	case r.Err != nil:
		p.Resolve(0, r.Err)
	case r.Held:
		p.sent = r.Sent && p.Take()
		r.holding = append(r.holding, p)
	default:
		r.applyLocked(p)
	}
	return p.Proposal
}

// SubmitFenced is Submit, because the fake applies the mutations in order.
func (r *Registry) SubmitFenced(ctx context.Context, m *fsmpb.Mutation) *replica.Proposal {
	return r.Submit(ctx, m)
}

func (r *Registry) applyLocked(p heldProposal) {
	if !p.sent && !p.Take() {
		return
	}
	b := &fsmpb.Batch{
		Writer:    "n1",
		Epoch:     1,
		Sequence:  r.sequence + 1,
		Time:      time.Now().UnixNano(),
		Mutations: []*fsmpb.Mutation{p.mutation},
	}
	if !r.fsm.View().AbandonmentEnabled() { // as replica.Member does
		b.Mutations = []*fsmpb.Mutation{fsm.EnableAbandonment(), p.mutation}
	}
	data, err := fsm.Encode(b)
	if err == nil {
		b, err = fsm.Decode(data)
	}
	if err != nil {
		panic(err) // the code under test proposed a mutation that no member can apply
	}
	r.index++
	r.sequence++
	outcome := r.fsm.Apply(r.index, 1, b)
	r.applied = append(r.applied, p.mutation)
	close(r.changed)
	r.changed = make(chan struct{})
	p.Resolve(outcome.Results[len(b.Mutations)-1], nil)
}

func (r *Registry) NewSession() fsm.SessionID {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.serial++
	return fsm.SessionID{Node: "n1", Epoch: 1, Serial: r.serial}
}

// Apply commits m on behalf of another session or member.
func (r *Registry) Apply(tb testing.TB, m *fsmpb.Mutation) {
	tb.Helper()
	if result, err := r.Submit(context.Background(), m).Wait(); err != nil || result != fsm.ResultOK {
		tb.Fatalf("apply %v: got %v, %v; want ResultOK", m, result, err)
	}
}

// Log returns a short description of each mutation since the last call.
func (r *Registry) Log() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var lines []string
	for _, m := range r.applied {
		lines = append(lines, shortMutation(m))
	}
	r.applied = nil
	return lines
}

// ApplyBatch applies b as one log entry. It is faster than Apply for many mutations.
func (r *Registry) ApplyBatch(b *fsmpb.Batch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.index++
	r.fsm.Apply(r.index, 1, b)
}

// shortMutation returns the line of Log for m, such as "register t/c". It omits the fields that tests do not
// compare, and gives both ways to open a session the same text. Other kinds appear in protobuf's text format.
func shortMutation(m *fsmpb.Mutation) string {
	name := func(topic, channel string) string {
		if channel != "" {
			return " " + topic + "/" + channel
		}
		return " " + topic
	}

	switch k := m.Kind.(type) {
	case *fsmpb.Mutation_OpenSession:
		return "open " + fsm.ProducerID(k.OpenSession.Producer)
	case *fsmpb.Mutation_OpenBeside:
		return "open " + fsm.ProducerID(k.OpenBeside.Producer)
	case *fsmpb.Mutation_SetAside:
		return "aside " + strconv.FormatUint(k.SetAside.Session, 10)
	case *fsmpb.Mutation_Withdraw:
		return "withdraw" + name(k.Withdraw.Topic, k.Withdraw.Channel)
	case *fsmpb.Mutation_EndProducer:
		return "gone " + k.EndProducer.Producer
	case *fsmpb.Mutation_Register:
		return "register" + name(k.Register.Topic, k.Register.Channel)
	case *fsmpb.Mutation_Unregister:
		return "unregister" + name(k.Unregister.Topic, k.Unregister.Channel)
	case *fsmpb.Mutation_EndSession:
		return "end"
	case *fsmpb.Mutation_FinishReplay:
		return "replayed"
	case *fsmpb.Mutation_SetActive:
		if k.SetActive.Active {
			return "active"
		}
		return "silent"
	case *fsmpb.Mutation_CreateTopic:
		return "create" + name(k.CreateTopic.Topic, "")
	case *fsmpb.Mutation_DeleteTopic:
		return "delete" + name(k.DeleteTopic.Topic, "")
	case *fsmpb.Mutation_CreateChannel:
		return "create" + name(k.CreateChannel.Topic, k.CreateChannel.Channel)
	case *fsmpb.Mutation_DeleteChannel:
		return "delete" + name(k.DeleteChannel.Topic, k.DeleteChannel.Channel)
	case *fsmpb.Mutation_Tombstone:
		return "tombstone " + k.Tombstone.Topic + " " + k.Tombstone.Node
	}
	return m.String()
}

// Producer returns the description of upstream nsqd number i: hosta, hostb and so on.
func Producer(i int) *fsmpb.Producer {
	host := "host" + string(rune('a'+i%26))
	if i >= 26 {
		host += Producer(i/26 - 1).Hostname
	}
	return &fsmpb.Producer{
		BroadcastAddress: host,
		TcpPort:          4150,
		HttpPort:         4151,
		Hostname:         host,
		Version:          "1.3.0",
		RemoteAddress:    "10.0.0.1:5000",
	}
}

// DataProducer returns the description of an nsqraft nsqd with the data directory ID id.
func DataProducer(id, host, instance string) *fsmpb.Producer {
	return &fsmpb.Producer{BroadcastAddress: host, TcpPort: 4150, HttpPort: 4151, Version: version.Version, DataId: id, Instance: instance}
}

// Listed returns the topics that have an active producer.
func Listed(reg replica.Registry) (topics []string) {
	v := reg.View()
	for _, name := range v.TopicNames() {
		for _, p := range v.Topic(name).Producers() {
			if p.Active {
				topics = append(topics, name)
				break
			}
		}
	}
	return topics
}
