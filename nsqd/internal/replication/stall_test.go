package replication

import (
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/datadir"
)

// idleLink returns a link without requests that has just received a response. The caller drives it, and the clock.
func idleLink(t *testing.T) (*Link, *scenario) {
	s := newScenario(t, 2)
	s.fill(s.a, 1)
	l := s.a.process.primary.main
	s.until("the link is idle", func() bool { return l.out.bytes == 0 })
	l.heard = s.now
	return l, s
}

func TestStalledPrimarySendsAHeartbeatAtEachTick(t *testing.T) {
	for stall, want := range map[time.Duration]bool{0: false, minSharedStall: true} {
		l, s := idleLink(t)
		l.p.noteStall(datadir.Stall{For: stall}, s.now)
		s.now = s.now.Add(tickInterval)
		l.Tick()
		if sent := l.Next() != nil; sent != want {
			t.Errorf("after a stall of %v, a heartbeat was sent: %v, want %v", stall, sent, want)
		}
	}
}

func TestHolderReportsProgressWhileAHeartbeatWaitsForTheDisk(t *testing.T) {
	c, _ := newGreetedClient(t, false)
	c.copy.mu.Lock() // as StepDisk does during its I/O
	answered := make(chan error)
	go func() {
		_, err := c.send(requestRecords, nil)
		answered <- err
	}()

	// A goroutine that waits for a mutex keeps the clock of synctest from advancing, so this is real time.
	for begun := time.Now(); c.Progress() == nil; time.Sleep(time.Millisecond) {
		if time.Since(begun) > nsqtest.Timeout {
			t.Error("the holder reports no progress")
			break
		}
	}
	c.copy.mu.Unlock()
	if err := <-answered; err != nil || c.Progress() != nil {
		t.Errorf("error %v and the progress report %q after the response, want neither", err, c.Progress())
	}
}

func TestBlockedHeartbeatDoesNotProlongAPublish(t *testing.T) {
	for name, c := range map[string]struct{ publish, holderSyncs, ends bool }{
		"an idle link":                     {},
		"a publish":                        {publish: true, ends: true},
		"a publish to a holder that syncs": {publish: true, holderSyncs: true},
	} {
		l, s := idleLink(t)
		l.out.groupCommit = c.holderSyncs
		l.send(requestRecords, nil)
		l.Next()
		if c.publish {
			l.out.add(putRecord(numbered(1).batch("t:x")))
		}

		for range responseTimeout/ProgressInterval + 1 {
			s.now = s.now.Add(ProgressInterval)
			l.Receive(make([]byte, responseHeader))
			l.Tick()
		}
		if l.Ended() != c.ends {
			t.Errorf("%s: the link has ended: %v, want %v", name, l.Ended(), c.ends)
		}
	}
}
