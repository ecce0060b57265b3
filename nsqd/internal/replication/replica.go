package replication

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
)

const (
	replicasDir = "replicas"

	// syncInterval is the interval at which copies are synced and their files are checked.
	syncInterval = time.Second
	// syncBytes is the number of unsynced bytes at which a copy is synced sooner.
	syncBytes = 32 << 20
	// sessionTimeout is how long a primary may be silent before its session ends. The connections
	// of a powered-off host stay open.
	sessionTimeout = 5 * time.Second
)

var (
	// ErrConnected is returned for an attempt to take over or remove the copy of a connected primary.
	ErrConnected = errors.New("the primary is still connected and delivers its own messages")
	// ErrNoCopy is returned if this nsqd holds no copy of a primary.
	ErrNoCopy = errors.New("this nsqd stores no copy for that primary")

	errNotLoaded = errors.New("the copy is not loaded yet")
)

// A Replica holds the copies of other nsqds' messages. Sessions fill the copies. StepDisk loads,
// syncs and compacts them, and StepFailover decides whether to deliver or delete them. Each step
// returns the time until it is due again, and must not overlap with itself.
type Replica struct {
	// Read-only.
	o            *Options
	own          *Primary // nil without one
	opened       time.Time
	wakeDisk     chan struct{}
	wakeFailover chan struct{}

	granting sync.Mutex // held while space is granted to a copy; acquired before mu

	mu       sync.Mutex // acquired after the mutexes of a heldCopy
	copies   map[string]*heldCopy
	draining bool      // no more records are accepted
	leaving  time.Time // when this nsqd began its own hand-over; zero if it has not

	crowdedUntil time.Time // see checkCrowding
	yieldFrom    int64     // the size in bytes above which a copy yields until then
}

// OpenReplica finds the stored copies, which StepDisk then loads. own is the Primary of the same
// nsqd, or nil.
func OpenReplica(o *Options, own *Primary) (*Replica, error) {
	r := &Replica{o: o, own: own, opened: o.Now(), wakeDisk: newSignal(), wakeFailover: newSignal(), copies: make(map[string]*heldCopy)}
	entries, err := o.Disk.List(replicasDir)
	if err != nil {
		return nil, fmt.Errorf("list the copies of other nsqds' messages: %w", err)
	}
	for _, e := range entries {
		if replicaset.ValidID(e.Name) {
			c := r.newCopy(e.Name)
			if err := c.loadFacts(); err != nil {
				return nil, err
			}
			files, _ := o.Disk.List(c.dir) // the load reports an error
			for _, f := range files {
				c.size.Add(f.Size)
			}
			c.publish()
			r.copies[e.Name] = c
		}
	}
	return r, nil
}

// acquire returns the primary's copy with its mutex held. If there is none, it returns an empty one
// with create, and otherwise nil.
func (r *Replica) acquire(primary string, create bool) *heldCopy {
	for {
		r.mu.Lock()
		c := r.copies[primary]
		if c == nil && create {
			c = r.newCopy(primary)
			c.deleted, c.hidden = true, true
			r.copies[primary] = c
		}
		r.mu.Unlock()
		if c == nil {
			return nil
		}
		c.mu.Lock()
		if !c.dropped {
			return c
		}
		c.mu.Unlock()
	}
}

func (r *Replica) sorted() []*heldCopy {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.SortedFunc(maps.Values(r.copies), func(a, b *heldCopy) int { return cmp.Compare(a.primary, b.primary) })
}

// List returns the status of the copies that this nsqd has neither delivered nor deleted.
func (r *Replica) List() []cluster.Kept {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := []cluster.Kept{}
	for _, c := range r.copies {
		if !c.hidden {
			list = append(list, c.status)
		}
	}
	slices.SortFunc(list, func(a, b cluster.Kept) int { return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.ID, b.ID)) })
	return list
}

// The parts of Load, in messages.
const (
	// loadPerCopy accounts for the future traffic of a primary.
	loadPerCopy = 100_000
	// loadWithoutReplication puts an nsqd last that would keep messages with one copy after a failover.
	loadWithoutReplication = 1 << 29
)

// Load returns the number by which a primary compares its candidate replicas, the lowest being the best.
// It is math.MaxInt if this nsqd would refuse a copy of that many bytes. copies are all that it stores.
func (r *Replica) Load(bytes int64, copies []cluster.Kept) int {
	if r.accepting() != nil || r.o.diskHangs() || r.checkRoom(0, bytes) != nil {
		return math.MaxInt
	}
	load := r.o.Queues.Unfinished()
	for _, k := range copies {
		load += loadPerCopy + k.Messages
	}
	if r.o.Copies < 2 {
		load += loadWithoutReplication
	}
	return load
}

// Drain makes this nsqd refuse records and hand-overs, so that its primaries move elsewhere. With
// leaving, it also takes over the copies of the primaries that do not show up.
func (r *Replica) Drain(leaving bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.draining = true
	if leaving && r.leaving.IsZero() {
		r.leaving = r.o.Now()
	}
	signal(r.wakeFailover)
}

// Settled reports, after Drain(true), whether no copy depends on this nsqd any more: each was moved
// into its queues, or belongs to a primary that has been in contact since.
func (r *Replica) Settled() bool {
	for _, c := range r.sorted() {
		c.mu.Lock()
		orphaned := c.orphaned()
		c.mu.Unlock()
		if orphaned {
			return false
		}
	}
	return true
}

// accepting returns an error unless this nsqd may acknowledge records.
func (r *Replica) accepting() error {
	r.mu.Lock()
	draining := r.draining
	r.mu.Unlock()
	if draining {
		return errors.New("this nsqd is draining")
	}
	if err := r.o.Queues.Health(); err != nil {
		return fmt.Errorf("this nsqd is unhealthy: %w", err)
	}
	return nil
}

// StepDisk loads, checks, syncs and compacts the copies, and ends silent sessions.
func (r *Replica) StepDisk() time.Duration {
	r.checkCrowding()
	next := syncInterval
	for _, c := range r.sorted() {
		if c.maintain() {
			next = 0
		}
	}
	return next
}

// Close syncs and closes the copies. No session or step may be running.
func (r *Replica) Close() error {
	var errs []error
	for _, c := range r.sorted() {
		c.mu.Lock()
		if c.store != nil {
			errs = append(errs, c.store.close())
			c.store = nil
		}
		c.mu.Unlock()
	}
	return errors.Join(errs...)
}
