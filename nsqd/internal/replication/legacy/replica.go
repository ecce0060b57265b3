package legacy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/internal/replication"
)

// A Replica stores the copies of primaries that send KEEP. Its methods with an allow argument first
// call it for every topic of the copy, and return its error.
type Replica struct {
	// Read-only.
	o      *Options
	node   *replication.Node
	keeper *copies.Keeper
	wake   chan struct{}

	mu         sync.Mutex
	draining   bool
	leaving    time.Time            // when this nsqd began its own hand-over; zero if it has not
	contact    map[string]time.Time // the last refused request of each primary with a copy
	greeted    map[string]time.Time // the first greeting in format 2 of each primary with a copy
	converting string               // the primary whose copy is being converted

	// Used only by run.
	recorded map[string]bool // the registry was told of the failover in the primary's list of taken messages
	adopted  map[string]int  // the size in bytes of the list when it was converted
}

func openReplica(o *Options) (*Replica, error) {
	keeper, err := copies.OpenKeeper(o.path("copies"), o.Store)
	if err != nil {
		return nil, err
	}
	keeper.Begin = func(names []string) error { return o.Queues.Create(queuesNamed(names)) }
	return &Replica{
		o: o, keeper: keeper, wake: make(chan struct{}, 1),
		contact: make(map[string]time.Time), greeted: make(map[string]time.Time),
		recorded: make(map[string]bool), adopted: make(map[string]int),
	}, nil
}

func queuesNamed(names []string) []replication.Queue {
	queues := make([]replication.Queue, len(names))
	for i, name := range names {
		queues[i].Name = name
	}
	return queues
}

// List returns the status of the copies.
func (r *Replica) List() []cluster.Kept {
	list := r.keeper.List()
	for i := range list { // such a primary has one replica, and reconnects at once
		list[i].PrimaryDown = !list[i].Connected
	}
	return list
}

// ErrOldFormat is returned for an attempt to remove a copy in format 1.
var ErrOldFormat = errors.New("the copy belongs to an nsqd of version 0.4.0 or earlier, and can only be taken over")

func (r *Replica) find(primary string) (cluster.Kept, bool) {
	all := r.keeper.List()
	if i := slices.IndexFunc(all, func(k cluster.Kept) bool { return k.ID == primary }); i >= 0 {
		return all[i], true
	}
	return cluster.Kept{}, false
}

// Holds reports whether a copy of the primary is stored.
func (r *Replica) Holds(primary string) bool {
	_, ok := r.find(primary)
	return ok
}

func (r *Replica) authorize(primary string, allow func(topic string) error) error {
	queues, err := r.keeper.Queues(primary)
	if err != nil {
		return err
	}
	list, err := r.keeper.Taken(primary)
	if err != nil {
		return err
	}
	for _, queue := range slices.AppendSeq(queues, maps.Keys(parseTaken(list))) {
		if err := allow(topicOf(queue)); err != nil {
			return err
		}
	}
	return nil
}

// A Session is the connection of one primary. It is used by one goroutine.
type Session struct {
	r       *Replica
	primary string
	keep    func(records []byte) error
	end     func()
}

// Connect starts a session.
func (r *Replica) Connect(primary string, allow func(topic string) error) (*Session, error) {
	if !copies.ValidOwner(primary) {
		return nil, fmt.Errorf("%q is not a valid replication ID", primary)
	}
	if err := r.authorize(primary, allow); err != nil { // a session would postpone the failover
		return nil, err
	}
	if err := r.accepting(primary); err != nil {
		return nil, err
	}
	keep, end, err := r.keeper.Connect(primary, allow)
	if err != nil {
		return nil, err
	}
	if err := r.authorize(primary, allow); err != nil { // another session may have added topics
		end()
		return nil, err
	}
	r.keeper.Named(primary, r.o.Self().HTTP) // version 0.4.0 needs it after a rollback
	return &Session{r, primary, keep, end}, nil
}

// Keep applies the body of a KEEP command.
func (s *Session) Keep(records []byte) error {
	if err := s.r.accepting(s.primary); err != nil {
		return err
	}
	err := s.keep(records)
	if err != nil {
		s.r.o.Log.Error("failed to store messages replicated from another nsqd", "err", err)
	}
	return err
}

// Close ends the session.
func (s *Session) Close() {
	s.end()
	s.r.signal()
}

func (r *Replica) signal() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// accepting returns an error unless this nsqd may acknowledge a request of the primary.
func (r *Replica) accepting(primary string) error {
	r.mu.Lock()
	draining := r.draining
	r.mu.Unlock()
	if draining {
		if r.Holds(primary) {
			r.mu.Lock()
			r.contact[primary] = r.o.Now()
			r.mu.Unlock()
		}
		return errors.New("this nsqd is draining")
	}
	if err := r.o.Queues.Health(); err != nil {
		return fmt.Errorf("this nsqd is unhealthy: %w", err)
	}
	return nil
}

// Take delivers the copy at the request of its primary, which may have lost messages.
func (r *Replica) Take(ctx context.Context, primary string, allow func(topic string) error) error {
	if err := r.authorize(primary, allow); err != nil {
		return err
	}
	if !r.Holds(primary) {
		return copies.ErrNotKept
	}
	if err := r.recordFailover(ctx, primary, r.o.Self().HTTP, true); err != nil {
		return err
	}
	_, err := r.deliver(primary)
	return err
}

// Taken returns the IDs that TakenList does, once the primary may drop those messages.
func (r *Replica) Taken(primary string, allow func(topic string) error) ([]byte, error) {
	if err := r.authorize(primary, allow); err != nil {
		return nil, err
	}
	list, err := r.keeper.Taken(primary)
	if len(list) > 0 && !r.replicated() { // the primary must keep its copies until then
		return nil, errors.New("the messages taken over in the failover are not replicated yet")
	}
	return list, err
}

// TakenList returns the IDs of the primary's messages that this nsqd has taken over, in the format
// of copies.Keeper.Taken.
func (r *Replica) TakenList(primary string) ([]byte, error) { return r.keeper.Taken(primary) }

// replicated reports whether this nsqd's own replica is in sync, or it needs none.
func (r *Replica) replicated() bool {
	if r.node.Primary == nil {
		return true
	}
	status := r.node.Primary.Status()
	return status == nil || status.Complete
}

// Takeover delivers the copy of a disconnected primary, whether or not the registry agrees. It
// returns the number of messages, counted per channel, and the errors of replication.Replica.Takeover.
func (r *Replica) Takeover(ctx context.Context, primary string) (int64, error) {
	switch k, ok := r.find(primary); {
	case !ok:
		return 0, replication.ErrNoCopy
	case k.Connected:
		return 0, replication.ErrConnected
	}
	if err := r.recordFailover(ctx, primary, r.o.Self().HTTP, false); err != nil {
		r.o.Log.Warn("failed to record the failover in the registry; continuing, and retrying later", "id", primary, "err", err)
	}
	messages, err := r.deliver(primary)
	switch {
	case errors.Is(err, copies.ErrNotKept):
		err = replication.ErrNoCopy
	case errors.Is(err, copies.ErrConnected):
		err = replication.ErrConnected
	}
	return int64(messages), err
}

// Converting implements replication.Legacy. A primary waits up to convertTimeout for the conversion
// to begin, and then sends its backlog again instead.
func (r *Replica) Converting(primary string) bool {
	held := r.Holds(primary)
	now := r.o.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !held {
		delete(r.greeted, primary)
		return false
	}
	r.signal()
	if r.greeted[primary].IsZero() {
		r.greeted[primary] = now
	}
	return r.converting == primary || now.Sub(r.greeted[primary]) < convertTimeout
}

func (r *Replica) setConverting(primary string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.converting = primary
}

// Drain is like replication.Replica.Drain.
func (r *Replica) Drain(leaving bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.draining = true
	if leaving && r.leaving.IsZero() {
		r.leaving = r.o.Now()
	}
	r.signal()
}

// Settled is like replication.Replica.Settled.
func (r *Replica) Settled() bool {
	return !slices.ContainsFunc(r.keeper.List(), func(k cluster.Kept) bool { return !r.orphanedSince(k).IsZero() }) && !r.keeper.Salvaging()
}

// orphanedSince returns when this nsqd began to leave, if it may hold the last copy of the primary's
// messages. Otherwise it returns the zero time.
func (r *Replica) orphanedSince(k cluster.Kept) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !k.Left && !k.HandedOver && r.contact[k.ID].After(r.leaving) {
		return time.Time{}
	}
	return r.leaving
}
