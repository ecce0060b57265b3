//go:build invariants

package queue

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/queue/internal/deferral"
	"nsqraft/nsqd/internal/testkit"
)

func TestEmptyingKeepsTheDeadlineOfAConcurrentPublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan struct{})
		l := labWithBroker(testkit.NewLabOn(t, stalledFS{datadir.OS, resume}, testkit.Log(t), withoutMemoryQueue))
		r := newDeliveryRig(l, 1)
		r.put(1, 'd', 10, time.Hour) // opens the file of deadlines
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

// stalledFS opens the file of deadlines with stalledWrites.
type stalledFS struct {
	datadir.FS
	resume <-chan struct{}
}

func (s stalledFS) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := s.FS.OpenFile(path, flag)
	if err == nil && strings.HasSuffix(path, deferral.Suffix) {
		f = stalledWrites{f, s.resume}
	}
	return f, err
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
