package queue

import (
	"fmt"
	"sync/atomic"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/queue/internal/deferral"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/queue/internal/msgid"
)

// A store holds the on-disk messages of one topic or channel. It consists of a disk queue in
// upstream's format and a file with the deadlines of the deferred messages.
//
// Only the files with the prefix "store" use that disk queue, which TestOnlyTheStoreUsesItsDiskQueue enforces. The
// other files use these operations:
//
//	append    put and accept; syncer and queueEnv.syncStores
//	rewrite   rewrite, which is an append of messages that have a record
//	read      next, nextIf, reread and distrust
//	release   releaser; empty, remove and close
//	inspect   inspector; peek and verify
type store struct {
	// The disk queue implements these.
	syncer
	releaser
	inspector

	name      string
	queue     *diskqueue.Queue
	deadlines *deferral.Table
	mark      *msgid.ReadMark
	torn      tornRecords
	ids       *msgid.Generator
	pressure  *memoryPressure
	health    *diskspace.Health
	reserve   *diskspace.Reserve // may be nil

	recoveredUpTo uint64             // the read mark that the previous process has left, or 0
	tailAtOpen    diskqueue.Position // earlier processes wrote the records before it

	// reading is held while records are reported to the deadlines, so that a recount finds none that was read.
	reading     iolock.Mutex
	stopRecount func()

	arriving atomic.Int64 // messages that next has read, while it waits for the read mark

	// headSince is when the first unread message became ready, in Unix nanoseconds. After a read, it is
	// the time of the last message read, which is slightly earlier.
	headSince atomic.Int64
	// headPublished is like headSince, but is the publish time even if the message was deferred.
	headPublished atomic.Int64
	// headDue is like headSince, but is the deadline of a deferred publish even if that has not passed. It is
	// the negated publish time if the message has been delivered before.
	headDue atomic.Int64
}

// openStore opens the store of the named topic or channel. If letGo is not nil, it is
// called before the disk queue permanently releases finished messages, and its error prevents that.
func (e *queueEnv) openStore(name string, letGo func() error) (*store, error) {
	s := &store{name: name, ids: e.ids, pressure: &e.pressure, health: e.health, reserve: e.reserve}
	s.mark = msgid.NewReadMark(e.dir.FS(), e.dir.Path(name+msgid.ReadMarkSuffix), e.ids)
	if e.dir.MayHaveFile(name + msgid.ReadMarkSuffix) {
		s.recoveredUpTo = s.mark.Load()
	}

	var err error
	if s.deadlines, err = deferral.Open(e.dir.FS(), e.dir.Path(name+deferral.Suffix), e.reserve.Spend); err != nil {
		return nil, fmt.Errorf("open the deferral deadlines of %s: %w", name, err)
	}
	s.queue, err = e.dir.OpenQueue(name, datapath.QueueHooks{MayLetGo: letGo, MaybeTorn: s.torn.add})
	if err != nil {
		return nil, fmt.Errorf("open the disk queue of %s: %w", name, err)
	}
	s.syncer, s.releaser, s.inspector = s.queue, s.queue, s.queue
	s.tailAtOpen = s.queue.Tail()
	s.loadHeadSince()
	s.stopRecount = s.startRecount(&e.dir.Work().Recounts)
	s.reserve.List(name, 1)
	return s, nil
}

// loadStores brings the data directory up to date around a call of open, which opens and returns all stores.
func (e *queueEnv) loadStores(open func() ([]*store, error)) error {
	return e.dir.Load(func() ([]*diskqueue.Queue, error) {
		stores, err := open()
		return diskQueuesOf(stores), err
	})
}

func diskQueuesOf(stores []*store) (queues []*diskqueue.Queue) {
	for _, s := range stores {
		queues = append(queues, s.queue)
	}
	return queues
}
