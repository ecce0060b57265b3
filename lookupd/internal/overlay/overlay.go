// Package overlay keeps discovery working on a member that cannot commit.
//
// Independent upstream nsqlookupds provide discovery while any one of them runs, but Raft alone would
// require a quorum. A member knows its own connections without consensus, and this package makes that
// knowledge available to readers. See "Overlay" in lookupd/DESIGN.md.
//
// An Overlay holds the changes of the member's own nsqd connections that its copy of the
// registry does not show. It lives in memory, outside the FSM. Readers get the registry with
// these changes applied (merge.go). When the member can commit again, the Overlay commits
// their net effect (commit.go).
//
// The comments use these terms:
//
//   - A member is one nsqlookupd. The local registry is its copy of the replicated state, and a view is that copy at
//     one log index. A merged view also has the Overlay's changes.
//   - A session is one nsqd connection. The registry stores each registration under its session.
//   - A direct proposal submits a mutation to Raft without the Overlay. A mutation that the Overlay holds is deferred,
//     and the deferred mutations of one session are its backlog. A pass is one attempt to commit the backlogs.
//   - A batch is a log entry with mutations of this member. It is unapplied while it is committed but the local
//     registry lacks it. To replay a batch is to include it in merged views meanwhile.
//   - A name is a topic or a channel. A durable name, which is one that is not ephemeral, stays known after its last
//     registration. A removal is the end of a registration or of a session.
//   - A fence is the point in the log that the member had reached when a registration arrived. The registry rejects
//     the registration if its name was deleted after that point.
//   - The life cycle of names is the part of the registry that records deletions for the fences. The first mutation
//     of a cluster enables it.
//   - A session is lost if a leader has ended it during a partition, although its connection is still open. The
//     checkpoint is a view from before that end. restoreLost defers the session's registrations again, from that view
//     and from the session's later proposals (submissions.go).
//
// The invariants are:
//
//   - A change is in every merged view from the moment Session.Defer returns. It leaves the
//     Overlay only when the local registry shows it, or when a later change overrides it.
//   - The changes of one session take effect in order. A session with deferred changes does
//     not propose directly.
//   - The registrations of an nsqd's open connections are committed before its disconnects, so an nsqd
//     that has reconnected is never missing in between.
//   - A change keeps the fence with which it arrived, so it never undoes a later deletion.
//   - A session that the registry has ended is opened again only after its nsqd has shown a sign of life.
//   - A restored session has all registrations that its nsqd has sent. Otherwise the nsqd must reconnect.
//   - The size follows the net effect and not the number of commands, and it is bounded.
package overlay

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/replica"
)

const (
	// DefaultLimit is the default of Config.Limit.
	DefaultLimit = 1_000_000

	// tick is the interval at which an Overlay checks its deadlines and tries to commit.
	tick = 100 * time.Millisecond

	// overdueAfter is how long a change may take on the normal path before the Overlay shows it.
	// It is longer than an ordinary election.
	overdueAfter = replica.RegisterTimeout
)

// ErrFull is returned when an Overlay has reached Config.Limit.
var ErrFull = errors.New("too many uncommitted registrations; restore the quorum")

// Member is the part of replica.Member that an Overlay uses.
type Member interface {
	View() *fsm.View
	Readable(context.Context) (*fsm.View, error)
	Freshness() replica.Freshness
	Submit(context.Context, *fsmpb.Mutation) *replica.Proposal
	Life() (node string, epoch uint64)
	Unapplied() []replica.CommittedBatch
}

// Config configures an Overlay.
type Config struct {
	// Limit bounds the number of entries: sessions, names and disconnects.
	Limit int
	// ReconnectTime returns how long a running nsqd may take to reconnect to a restarted member.
	ReconnectTime func(*fsmpb.Producer) time.Duration
	Log           hclog.Logger
}

// An Overlay holds the uncommitted changes of one member. It is safe for concurrent use.
type Overlay struct {
	member  Member
	config  Config
	started time.Time

	// inUse is false while reads and commands can bypass the Overlay.
	inUse atomic.Bool
	// leaderless is the result of Leaderless at the last tick.
	leaderless atomic.Bool

	mu          sync.Mutex
	sessions    map[*Session]bool // all open ones
	backlogged  map[*Session]bool // those with deferred changes
	deferred    int               // the sum of their sizes
	disconnects map[disconnectKey]*disconnect
	shown       int                 // the number of disconnects that have their field shown set
	names       map[keptName]uint64 // the fences of the durable names that closed sessions left uncommitted
	commits     uint64              // completed commit passes
	replayUntil uint64              // merged views replay the member's batches until the registry has this index
	checkpoint  *fsm.View           // see the package comment; nil while the member is in contact with a leader
	submissions []submission        // the proposals that a checkpoint may lack, in order
	discarded   uint64              // the highest log index of a submission that was dropped beyond maxSubmissions
	expected    []expected          // see expireExpected
	missing     []string            // the expected producers that are overdue
	version     uint64              // counts changes of the merged view
	changed     chan struct{}       // closed at the next version; nil without waiters
	increments  []*fsmpb.Mutation   // the registrations and removals that were deferred since the last merge
	rebuild     bool                // increments do not describe all changes since the last merge

	submittedNames nameIndex // of submissions; guarded by mu

	merger merger
}

// New returns an empty Overlay. It commits nothing until Run is called.
func New(member Member, config Config) *Overlay {
	o := &Overlay{
		member: member, config: config, started: time.Now(),
		sessions: make(map[*Session]bool), backlogged: make(map[*Session]bool),
		disconnects: make(map[disconnectKey]*disconnect), names: make(map[keptName]uint64),
	}
	o.expectReconnects()
	return o
}

// Run maintains the Overlay and commits its changes until ctx ends. It logs one message when the Overlay begins to
// hold uncommitted changes, and one when all of them are committed.
func (o *Overlay) Run(ctx context.Context) {
	// A commit can block for a whole outage, so it has its own goroutine.
	due := make(chan struct{}, 1)
	var committer sync.WaitGroup
	committer.Go(func() {
		for range due {
			// commit returns true after progress, because a large backlog needs several passes. After a failure, the
			// next tick requests another attempt.
			for o.commit(ctx) {
			}
		}
	})
	defer committer.Wait()
	defer close(due)

	ticker := time.NewTimer(cadence.Until(tick)) // cadence aligns the wakeups with the member's other timers
	defer ticker.Stop()
	held := false // there were uncommitted changes at the last tick
	for {
		select {
		case <-ticker.C:
			ticker.Reset(cadence.Until(tick))
		case <-ctx.Done():
			return
		}
		o.maintain()
		switch uncommitted := o.Uncommitted(); {
		case uncommitted && !held:
			held = true
			o.config.Log.Warn("cannot commit nsqd registrations; serving them from memory until a quorum is available")
		case !uncommitted && held:
			held = false
			o.config.Log.Info("all pending nsqd registrations are committed")
		}
		// A request that is still queued suffices. This is the only sender, so the send to an empty channel never
		// blocks.
		if held && len(due) == 0 {
			due <- struct{}{}
		}
	}
}

// maintain updates the state that depends on time or on the progress of the registry: whether the
// member is leaderless, the replay of overdue batches, lost sessions, the
// checkpoint, submissions, disconnects and the nsqds expected after a restart. It then records whether
// reads must merge the overlay.
func (o *Overlay) maintain() {
	fresh := o.member.Freshness()
	o.leaderless.Store(o.leaderlessAt(fresh))
	o.mu.Lock()
	defer o.mu.Unlock()
	batches := o.member.Unapplied()
	view := o.member.View()
	switch {
	case len(batches) > 0 && time.Since(batches[0].At) >= overdueAfter:
		o.replay(batches)
	case view.Index() >= o.replayUntil:
		o.replayUntil = 0
	}
	o.restoreLost(view)
	o.updateCheckpoint(view, fresh)
	o.pruneSubmissions(view)
	o.reviewDisconnects(view)
	o.expireExpected(fresh)
	o.inUse.Store(o.visible() > 0 || o.replayUntil > 0 || o.checkpoint != nil)
}

// replay includes committed batches in merged views until the local registry has applied them.
func (o *Overlay) replay(batches []replica.CommittedBatch) {
	if len(batches) > 0 && batches[len(batches)-1].Index > o.replayUntil {
		o.replayUntil = batches[len(batches)-1].Index
		o.invalidate()
	}
}

// Leaderless reports whether the member has been without a leader for longer than an election.
func (o *Overlay) Leaderless() bool {
	return o.leaderless.Load() && o.leaderlessAt(o.member.Freshness())
}

func (o *Overlay) leaderlessAt(fresh replica.Freshness) bool {
	if fresh.Stale < 0 {
		fresh.Stale = time.Since(o.started)
	}
	return !fresh.LeaderKnown && fresh.Stale >= overdueAfter
}

// Uncommitted reports whether any change is waiting for a commit.
func (o *Overlay) Uncommitted() bool {
	if !o.inUse.Load() {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.deferred > 0 || o.hasRemovals()
}

// hasRemovals reports whether a disconnect or a name of a closed session is waiting for a commit.
func (o *Overlay) hasRemovals() bool {
	for _, d := range o.disconnects {
		if d.shown && !d.committed {
			return true
		}
	}
	return len(o.names) > 0
}

// Len returns the number of entries that count towards Config.Limit.
func (o *Overlay) Len() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.size()
}

func (o *Overlay) size() int { return o.deferred + len(o.names) + o.shown }

// visible returns the number of entries that merged views include.
func (o *Overlay) visible() int { return o.size() + len(o.missing) }
