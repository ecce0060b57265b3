package legacy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/replication"
)

const (
	takenFile  = "copies.taken"
	bootFile   = "copies.boot"
	bootIDPath = "/proc/sys/kernel/random/boot_id"

	// recallTimeout bounds the wait for news of a failover, because duplicates are better than no
	// delivery.
	recallTimeout = 15 * time.Second
	retryInterval = 200 * time.Millisecond

	// maxTaken bounds the response to TAKEN in bytes: the IDs of 16 million messages.
	maxTaken = 256 << 20
)

// A Primary handles the copy of this nsqd's own messages in format 1.
type Primary struct {
	// Read-only.
	o         *Options
	own       *replication.Primary // nil if this nsqd has none
	boot      []byte               // empty if the system has no boot IDs
	powerLost bool                 // the last run may have lost unsynced messages that a copy in format 1 has

	marking iolock.Mutex // held while bootFile is changed
	marked  bool         // bootFile exists and is to be emptied at a graceful exit

	mu       sync.Mutex
	previous string // the HTTP address of the replica in format 1; empty if none is known
	recalled bool   // delivery need not wait for recall, which asks whether a failover took place in format 1
}

// openPrimary finds out from bootFile whether a copy in format 1 may exist, and whether the host has lost power
// since the last run. The package comment describes that file.
func openPrimary(o *Options) (*Primary, error) {
	p := &Primary{o: o}
	p.boot, _ = os.ReadFile(bootIDPath) // without it, a power failure looks like a crash
	lastBoot, err := datadir.ReadFile(o.Disk.FS, o.path(bootFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("check for a power failure: %w", err)
	}
	hasBootFile := err == nil

	// A graceful exit empties bootFile, so another ID in it means that the host has restarted under a running nsqd.
	// If either ID is empty, no restart is assumed.
	hostRestarted := len(p.boot) > 0 && len(lastBoot) > 0 && string(lastBoot) != string(p.boot)
	p.powerLost = hostRestarted && !o.SyncWrites // an nsqd that syncs each message has lost none

	// An earlier version may have written no bootFile. Its data directory has an ID (Reused), but was not last used by
	// a primary of format 2.
	mayFollowEarlierVersion := o.Reused && !replication.WasPrimary(o.Disk)
	mayHaveCopy := hasBootFile || mayFollowEarlierVersion

	// Primary.recall asks whether a copy in format 1 has failed over, and is needless if there can be no such copy.
	// An nsqd with --copies=1 does not ask either. It keeps the messages that a replica has taken over, as duplicates.
	p.recalled = o.Copies < 2 || !mayHaveCopy

	// The current boot ID is written to bootFile only if there may be a copy to recall. After a power failure, the
	// old ID stays until Primary.recall has ended, so that another restart detects that failure too.
	if p.recalled || p.powerLost {
		return p, nil
	}
	return p, p.mark()
}

// mark records that a copy in format 1 may be current, and that this nsqd is running.
func (p *Primary) mark() error {
	p.marking.Lock()
	defer p.marking.Unlock()
	if p.marked {
		return nil
	}
	err := datadir.ReplaceFile(p.o.Disk.FS, p.o.path(bootFile), p.boot)
	p.marked = err == nil
	return err
}

// unmark records that no copy in format 1 is current.
func (p *Primary) unmark() {
	if err := p.o.Disk.FS.RemoveAll(p.o.path(bootFile)); err != nil {
		p.o.Log.Warn("failed to remove a file of an earlier version", "err", err)
	}
	p.marked = false
	p.remember("")
}

func (p *Primary) close() error {
	p.marking.Lock()
	defer p.marking.Unlock()
	if !p.marked {
		return nil
	}
	if err := p.o.Disk.FS.Truncate(p.o.path(bootFile), 0); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Recalled implements replication.Legacy.
func (p *Primary) Recalled() (previous string, done bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.previous, p.recalled
}

func (p *Primary) remember(replica string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.previous = replica
}

// Start converts takenFile to finishes. It is called once the queues are loaded, and before
// replication.Primary.Start.
func (p *Primary) Start() {
	if p.own == nil {
		return
	}
	b, err := datadir.ReadFile(p.o.Disk.FS, p.o.path(takenFile))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err == nil && !p.finishTaken(b) {
		err = p.o.Disk.FS.Remove(p.o.path(takenFile))
	}
	if err != nil {
		p.o.Log.Warn("failed to convert the list of messages that failed over to a replica; some may be delivered twice", "err", err)
	}
}

// finishTaken drops the messages in a result of copies.Keeper.Taken. It reports whether the list is
// needed again after a restart, because the ledger does not suppress the messages of a topic.
func (p *Primary) finishTaken(list []byte) (needed bool) {
	taken := parseTaken(list)
	for _, queue := range p.own.OpenQueues() {
		topic := topicOf(queue)
		keys := idset.Of(taken[topic]...) // they may have moved from the topic to its channels
		keys.AddAll(idset.Of(taken[queue]...))
		if keys.Empty() {
			continue
		}
		needed = needed || (queue == topic && p.o.Queues.Unfinished() > 0)
		p.own.Finish(queue, slices.Collect(keys.All()))
		p.o.Queues.Discard(queue, keys)
	}
	p.own.Save()
	return needed
}

func (p *Primary) run(ctx context.Context) {
	if p.o.Copies < 2 {
		p.withdraw(ctx)
		return
	}
	if _, done := p.Recalled(); !done {
		p.recall(ctx)
	}
	for sleep(ctx, time.Second) {
		p.marking.Lock()
		if s := p.own.Status(); p.marked && s.Complete && s.KeeperID != "" {
			p.unmark()
		}
		p.marking.Unlock()
	}
}

// recall learns the replica in format 1 and the messages that it has taken over, or gives up after
// recallTimeout.
func (p *Primary) recall(running context.Context) {
	ctx, cancel := context.WithTimeout(running, recallTimeout)
	defer cancel()
	err := p.ask(ctx)
	for err != nil && sleep(ctx, retryInterval) {
		err = p.ask(ctx)
	}
	switch {
	case running.Err() != nil:
		return
	case err != nil && p.powerLost:
		p.o.Log.Error("failed to reach the replica after a power failure; messages that were not synced to this disk may be lost",
			"err", err)
	case err != nil:
		p.o.Log.Warn("failed to determine whether this nsqd's messages failed over to a replica of an earlier version; "+
			"some may be delivered twice", "err", err)
	}
	if err := p.mark(); err != nil {
		p.o.Log.Warn("failed to record the recovery from a power failure; the next start may cause duplicates", "err", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recalled = true
}

func (p *Primary) ask(ctx context.Context) error {
	if !p.o.Lookupd.Committed() { // until then, a failover could follow the query
		return errors.New("no nsqlookupd has committed this nsqd's registration yet")
	}
	last, err := p.o.assignment(ctx, p.o.ID)
	if err != nil || last.Keeper == "" || last.Keeper == last.NSQD {
		return err
	}
	p.remember(last.Keeper)
	if !last.Taken && !p.powerLost {
		return nil
	}
	nodes, err := p.o.Registry.Nodes(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(nodes, func(n replicaset.Node) bool { return n.HTTP == last.Keeper })
	if i < 0 {
		return fmt.Errorf("the replica at %s is not registered", last.Keeper)
	}
	return p.askReplica(ctx, nodes[i], last)
}

func (p *Primary) askReplica(ctx context.Context, replica replicaset.Node, last cluster.Copy) error {
	if !last.Taken {
		if replica.ID != "" { // it converts its copy, from which the merge restores the lost messages
			return nil
		}
		// A resend would replace the only copy of the lost messages.
		if _, err := p.o.Peers.Ask(ctx, replica.TCP, "TAKE "+p.o.ID+"\n", maxResponse); err != nil {
			return fmt.Errorf("ask the replica at %s to deliver its copy: %w", replica.HTTP, err)
		}
	}
	list, err := p.o.Peers.Ask(ctx, replica.TCP, "TAKEN "+p.o.ID+"\n", maxTaken)
	if err != nil {
		return fmt.Errorf("ask the replica at %s which messages it took over: %w", replica.HTTP, err)
	}
	p.o.Log.Warn("a failover occurred while this nsqd was down; the replica delivers the messages that failed over",
		"replica", replica.HTTP)
	if !p.finishTaken(list) {
		return nil
	}
	before, _ := datadir.ReadFile(p.o.Disk.FS, p.o.path(takenFile)) // Start has reported an error
	return datadir.ReplaceFile(p.o.Disk.FS, p.o.path(takenFile), append(before, list...))
}

// withdraw tells the registry that this nsqd, which runs with --copies=1, needs no copy in format
// 1. Otherwise its former replica would eventually deliver messages that were finished long ago.
func (p *Primary) withdraw(ctx context.Context) {
	if !p.o.Reused {
		return
	}
	if p.powerLost {
		p.o.Log.Warn("messages may be missing here after a power failure, and the former replica still has them; " +
			"to deliver them, run nsqctl nsqd failover with this nsqd's address")
		return
	}
	for !p.o.Lookupd.Committed() || !final(p.assignSelf(ctx)) {
		if !sleep(ctx, time.Second) {
			return
		}
	}
	p.marking.Lock()
	defer p.marking.Unlock()
	p.unmark()
}

func (p *Primary) assignSelf(ctx context.Context) error {
	last, err := p.o.assignment(ctx, p.o.ID)
	self := p.o.Self().HTTP
	// Another address may belong to the original of a copied directory.
	if err != nil || last.Taken || last.NSQD != self || last.Keeper == self {
		return err
	}
	if err = p.assign(ctx, self); err == nil {
		p.o.Log.Info("replication is disabled; the former replica will delete its copy of this nsqd's messages", "replica", last.Keeper)
	}
	return err
}

// assign records that the nsqd with the given HTTP address has a complete copy.
func (p *Primary) assign(ctx context.Context, replica string) error {
	return p.o.post(ctx, "/copies/keep", url.Values{"id": {p.o.ID}, "nsqd": {p.o.Self().HTTP}, "keeper": {replica}})
}
