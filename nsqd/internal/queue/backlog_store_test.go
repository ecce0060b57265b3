//go:build invariants

package queue

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

func TestEmptyingKeepsTheDeadlineOfAConcurrentPublish(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		r := newDeliveryRig(l, 1)
		resume := make(chan struct{})
		r.put(1, 'd', 10, time.Hour) // opens the file of deadlines
		d := r.c.backlog.store.deadlines
		d.file = stalledWrites{d.file, resume}
		var both sync.WaitGroup
		both.Go(func() { r.put(1, 'd', 10, time.Hour) })
		synctest.Wait()
		both.Go(func() { r.check(r.c.Empty()) })
		synctest.Wait()
		close(resume)
		both.Wait()
		if early := r.c.take(r.co, nil); len(early) > 0 {
			t.Error("a deferred message was delivered at once")
		}
	})
}

func TestFailedWriteOfADuplicateKeepsTheParkedDeadline(t *testing.T) {
	s := &store{deadlines: &deadlines{unread: make(map[int64]int64)}}
	duplicate := &Message{ID: new(idGenerator).id(1), notBefore: 5e9}
	s.deadlines.park(duplicate.ID, duplicate.notBefore)
	s.forget(singles([]*Message{duplicate}))
	if !s.deadlines.isParked(duplicate.ID) || s.deadlines.of(duplicate.ID) != duplicate.notBefore {
		t.Error("the parked message has lost its deadline")
	}
}

// stalledWrites delays each write of a deadline until resume is closed.
type stalledWrites struct {
	datadir.File
	resume <-chan struct{}
}

func (s stalledWrites) Write(b []byte) (int, error) {
	<-s.resume
	return s.File.Write(b)
}
