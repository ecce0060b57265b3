package replication

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/iolock"
)

const factsFile = "state.json"

// copyFacts is the content of factsFile.
type copyFacts struct {
	Format int `json:"format"`

	// From the last session that could write, except for Changed, which is the time of the last update of any fact.
	// Session is a random number that is replaced whenever the copy may gain messages, also by Replica.Adopt. Epoch
	// is that of the record as the primary knew it in its greeting.
	KeyHash       string        `json:"key_hash,omitempty"`
	Session       uint64        `json:"session,string"`
	Instance      string        `json:"instance,omitempty"`
	Address       string        `json:"address"`
	Epoch         uint64        `json:"epoch"`
	TakeoverAfter time.Duration `json:"takeover_after"`
	Left          bool          `json:"left,omitempty"`        // the primary has announced a graceful exit, and is expected to return
	HandedOver    bool          `json:"handed_over,omitempty"` // the primary has requested a hand-over, and has not connected again
	Whole         bool          `json:"whole,omitempty"`       // the copy was in sync when Left or HandedOver was set
	Changed       time.Time     `json:"changed"`

	// Also from that session. Stored facts may lack them.
	TakeoverAfterStop time.Duration `json:"takeover_after_stop,omitempty"`
	Renews            bool          `json:"renews,omitempty"`  // the primary renews its record; see lease.go
	Partial           bool          `json:"partial,omitempty"` // the copy was never in sync, and no publish has depended on it
	Lineage           lineage       `json:"lineage,omitempty"` // the processes that have assigned the IDs in the copy

	// From a failover. Taken is also set when an operator deletes messages from a topic's own queue.
	Importing   bool      `json:"importing,omitempty"`   // the messages are being moved into this nsqd's queues
	Imported    bool      `json:"imported,omitempty"`    // all were moved, and the copy has not been opened for new messages since
	Messages    int64     `json:"messages,omitempty"`    // how many were moved
	Taken       bool      `json:"taken,omitempty"`       // the primary may still have messages that were removed here
	Provisional bool      `json:"provisional,omitempty"` // the moved messages are not replicated yet
	Moved       watermark `json:"moved,omitzero"`        // the position of the moved messages in this nsqd's own stream
}

// A heldCopy is the copy of one primary's messages.
type heldCopy struct {
	// Read-only.
	r       *Replica
	primary string
	dir     string

	// Changed with mu held.
	size    atomic.Int64 // of the files, in bytes
	granted atomic.Int64 // bytes that the copy may grow before the next measurement; see reserve

	// importDue is the deadline for the import's next batch. It is set when a hand-over is accepted and before each
	// batch, and is nil once the import has ended or is blocked. It is changed with mu held.
	importDue atomic.Pointer[time.Time]

	// syncing is held while the store is synced, so that a sync covers the work of earlier ones.
	// It is acquired after mu.
	syncing iolock.Mutex

	// mu gives one session or step its turn with the copy, and is held during that turn's I/O.
	// Status requests do not need it.
	mu           iolock.Mutex
	facts        copyFacts
	store        *store                  // nil until it is loaded, after a disk error or damage, and if deleted is set
	session      *Session                // nil if the primary is not connected
	heard        time.Time               // the primary's last accepted request; before the first, the creation of this heldCopy
	contact      time.Time               // the primary's last request, even a greeting refused after Session.admit; initially zero
	began        time.Time               // when the current session began
	completeness replicaset.Completeness // as far as this process has seen
	deleted      bool                    // the copy has no files: they were removed, or are not created yet
	dropped      bool                    // the copy is no longer in Replica.copies
	diskProblem  string                  // the last error of the store; empty after a successful load
	tight        bool                    // the copy is close to its size limit, so compaction starts earlier
	supervision  supervision
	importing    importState

	// Guarded by Replica.mu.
	status cluster.Kept
	hidden bool // List omits the copy, because it was deleted or delivered
}

func (r *Replica) newCopy(primary string) *heldCopy {
	return &heldCopy{r: r, primary: primary, dir: path.Join(replicasDir, primary), heard: r.o.Now(), completeness: replicaset.Unknown}
}

// loadFacts reads factsFile. Without it, the copy matches no Obsolete and is merged again, and its
// finishes count as those of a failover whose messages may be lost.
func (c *heldCopy) loadFacts() error {
	b, err := c.r.o.Disk.ReadFile(path.Join(c.dir, factsFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("load the copy of another nsqd's messages: %w", err)
	}
	if json.Unmarshal(b, &c.facts) != nil || c.facts.Format == 0 {
		c.facts = copyFacts{
			Session: c.r.o.Random(), Changed: c.r.o.Now(), Taken: true, Provisional: true,
			Moved: watermark{Intact: c.r.o.Random()},
		}
	}
	if c.facts.Format > format {
		return fmt.Errorf("%s was written by a later version of nsqd (format %d; this version reads up to format %d): "+
			"run the later version", c.dir, c.facts.Format, format)
	}
	if c.facts.Whole {
		c.completeness = replicaset.Complete
	}
	return nil
}

// update changes and saves the facts. After an error they are unchanged. mu is held.
func (c *heldCopy) update(change func(*copyFacts)) error {
	facts := c.facts
	change(&facts)
	facts.Format, facts.Changed = format, c.r.o.Now()
	b, _ := json.Marshal(facts) // cannot fail
	if err := c.r.o.Disk.WriteFile(path.Join(c.dir, factsFile), b); err != nil {
		return err
	}
	c.facts = facts
	return nil
}

// create is like update, but also works for a deleted copy, which becomes an empty one. mu is held.
func (c *heldCopy) create(change func(*copyFacts)) error {
	if !c.deleted {
		return c.update(change)
	}
	s, _, err := openStore(c.r.o.Disk, c.dir, c.r.segmentSize())
	if err == nil {
		err = c.update(change)
	}
	if err == nil {
		c.store = s
		c.deleted = false
		c.supervision = supervision{}
	}
	return err
}

// publish updates the status that Replica.List returns. mu is held.
func (c *heldCopy) publish() {
	f := &c.facts
	s := cluster.Kept{
		ID: c.primary, Owner: f.Address, Heard: c.heard, TakeoverAfter: c.unannouncedDelay(f.TakeoverAfter), Left: f.Left, HandedOver: f.HandedOver,
		Epoch: f.Epoch, Complete: c.completeness == replicaset.Complete, Connected: c.session != nil && !c.session.hello.ReadOnly,
		PrimaryDown: c.supervision.primaryDown && c.session == nil, Importing: f.Importing, TakeoverAfterStop: f.TakeoverAfterStop,
	}
	if s.Connected && !s.Complete {
		s.Began = c.began
	}
	s.Problem = cmp.Or(c.diskProblem, c.supervision.problem)
	if f.Importing {
		s.Problem = cmp.Or(c.diskProblem, c.importing.problem)
	}
	if c.store != nil {
		s.Messages = int(c.store.ledger.count())
		c.size.Store(c.store.size() + c.store.dropped) // no other copy may take that space yet
	}
	s.Bytes = c.size.Load()
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	c.status, c.hidden = s, c.deleted || (f.Imported && s.Messages == 0)
}

// streaming reports whether the primary is connected and responsive. mu is held.
func (c *heldCopy) streaming() bool {
	s := c.session
	return s != nil && !s.hello.ReadOnly && s.pulse.silence(c.r.o.Now()) < quietTime
}

// shrink stores records that only finish messages or change queues, and has their space freed. They also
// take effect if the write fails: that can cause duplicates after a restart, but frees a full disk. mu is held.
func (c *heldCopy) shrink(records []record) error {
	err := c.store.write(records...)
	if err != nil {
		for _, r := range records {
			c.store.ledger.apply(r)
		}
		c.store.finishes = true
	}
	c.supervision.reclaimAll = c.supervision.reclaimAll || c.store.ledger.count() == 0
	signal(c.r.wakeDisk)
	return err
}

// sync makes the store durable. mu is held.
func (c *heldCopy) sync() error {
	c.syncing.Lock()
	defer c.syncing.Unlock()
	return c.store.sync()
}

// invalidate closes a store whose files may not match its ledger. StepDisk loads it again, and the
// primary then sends what is missing. mu is held.
func (c *heldCopy) invalidate(err error) {
	c.explainDisk(err)
	c.endSession(false)
	c.closeStore()
	c.completeness = replicaset.Unknown
	c.publish()
}

func (c *heldCopy) closeStore() {
	if c.store != nil {
		c.syncing.Lock()
		c.store.close() // the next load finds out what was stored
		c.syncing.Unlock()
		c.store = nil
	}
}

func (c *heldCopy) explainDisk(err error) {
	if problem := err.Error(); problem != c.diskProblem {
		c.diskProblem = problem
		c.r.o.Log.Error("failed to store the copy of another nsqd's messages", "primary", c.facts.Address, "err", err)
	}
}

// endSession ends the current session, if there is one. clean means that the copy has everything
// that the primary acknowledged during the session. mu is held.
func (c *heldCopy) endSession(clean bool) {
	s := c.session
	if s == nil {
		return
	}
	// After a broken stream, a primary continues alone, unless it requires a replica or has announced its exit.
	broken := !s.hello.ReadOnly && !clean
	mayContinueAlone := !s.hello.Required && !c.facts.Whole
	if broken && mayContinueAlone && c.completeness == replicaset.Complete {
		c.completeness = replicaset.Unknown
	}
	c.session = nil
	c.supervision.pollAt = time.Time{}
	c.granted.Store(0)
	c.publish()
	signal(c.r.wakeFailover)
}

// load reads the store, without holding mu, because that can take seconds.
func (c *heldCopy) load() {
	s, damaged, err := openStore(c.r.o.Disk, c.dir, c.r.segmentSize())
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.deleted || c.store != nil { // an operator has removed it meanwhile
		return
	}

	defer c.publish()
	if err != nil {
		c.explainDisk(err)
		return
	}
	if damaged {
		c.r.o.Log.Warn("a part of the copy of another nsqd's messages is unreadable; its primary will send that part again",
			"primary", c.facts.Address)
		c.completeness = replicaset.Unknown
	}
	if c.facts.Imported && !c.facts.Provisional { // damage may have removed the finishes
		for _, a := range s.ledger {
			a.finish(slices.Collect(a.unfinished.All()))
		}
	}

	c.store = s
	c.diskProblem = ""
	signal(c.r.wakeFailover)
}

// maintain does one round of StepDisk: it loads the copy if necessary, ends a silent session, and syncs and
// compacts the store. It reports whether there is more to do at once.
func (c *heldCopy) maintain() (more bool) {
	c.mu.Lock()
	if c.store == nil && !c.deleted {
		c.mu.Unlock()
		c.load()
		c.mu.Lock()
	}
	defer c.mu.Unlock()

	if c.session != nil && c.session.pulse.silence(c.r.o.Now()) > sessionTimeout {
		c.endSession(false)
	}
	if c.store == nil { // the copy is deleted, or the load has failed
		return false
	}
	// A primary that is in sync knows all these finishes. Those of a failover stay until it has applied them.
	if c.session != nil && c.completeness == replicaset.Complete && !c.facts.Taken {
		c.store.ledger.forget(memoryInSync)
	}
	return c.syncAndReclaim()
}

// syncAndReclaim checks and syncs the store, and removes its dead segments. These are the files that have no
// unfinished message, or whose unfinished messages a compaction has just written again. It reports whether the
// compaction has more to do. After an error, it closes the store, and the next StepDisk loads it again.
//
// mu is held, but is released during each fsync, so that the session continues. If the store is closed meanwhile,
// c.store changes, and the function returns.
func (c *heldCopy) syncAndReclaim() (more bool) {
	s := c.store
	var dead []*segment
	err := s.check() // finds removed or truncated files, for which an fsync would succeed
	if err == nil {
		dead, err = s.prepareReclaim(c.supervision.reclaimAll, c.tight)
		c.supervision.reclaimAll = false
	}

	// The dead segments go only after the sync, which makes the records that replace them durable.
	if err == nil {
		c.syncing.Lock()
		passed, next := s.passed.cloneSets(), s.next
		sync := s.beginSync()
		c.mu.Unlock()
		err = sync()
		c.syncing.Unlock() // first, because a session may hold mu while it waits for syncing
		c.mu.Lock()
		if c.store != s {
			return false
		}
		if err == nil {
			s.writePassed(passed, next)
		}
	}
	if err == nil {
		err = s.drop(dead)
	}

	// The space of removed segments counts as free only when a power failure can no longer restore them.
	if err == nil && s.dropped > 0 {
		c.mu.Unlock()
		err = s.disk.SyncDir(s.dir)
		c.mu.Lock()
		if c.store != s {
			return false
		}
		s.dropped = 0 // also after an error, because c.invalidate then discards s
	}

	if err != nil {
		c.invalidate(err)
		return false
	}
	c.publish()
	// A compaction that has freed nothing, as on a full disk, is not repeated at once.
	return len(dead) > 0 && s.compacting
}
