//go:build invariants

package tcp

import (
	"errors"
	"os"
	"testing"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

// dialWithPipeline returns a connection that has published, and has a heartbeat interval of 1 s.
func dialWithPipeline(l *testkit.Lab) *testkit.Peer {
	p := l.Dial(testkit.Identify(`"heartbeat_interval":1000`), testkit.Pub("t", "m"))
	wantOKs(p, 2)
	return p
}

// wantSilence fails the test unless the connection stays open for 600 heartbeat intervals of 1 s without
// any frame.
func wantSilence(p *testkit.Peer) {
	p.T.Helper()
	defer func(timeout time.Duration) { p.Timeout = timeout }(p.Timeout)
	p.Timeout = 10 * time.Minute
	if _, payload, err := p.Next(); !errors.Is(err, os.ErrDeadlineExceeded) {
		p.T.Fatalf("got %q and error %v, want a read timeout", payload, err)
	}
}

func TestPublisherThatWaitsForAHungDiskGetsNoHeartbeats(t *testing.T) {
	for name, command := range map[string]string{
		"PUB":                 testkit.Pub("t", "m"),
		"DPUB":                testkit.DPub("t", "1", "m"),
		"MPUB":                testkit.MPub("t", "m"),
		"PUB to a new topic":  testkit.Pub("new", "m"),
		"MPUB to a new topic": testkit.MPub("new", "m"),
	} {
		t.Run(name, func(t *testing.T) {
			inSlowLab(t, nil, func(l *testkit.Lab, disk *slowLog) {
				p := dialWithPipeline(l)
				thaw := disk.freeze()
				defer thaw()
				p.Send(command)
				for range datadir.HangTime / time.Second {
					p.WantHeartbeat()
				}
				wantSilence(p)

				thaw()
				p.Want("OK")
				p.WantHeartbeat()
			})
		})
	}
}

func TestIdlePublishersAndConsumersKeepTheirHeartbeatsOnAHungDisk(t *testing.T) {
	inSlowLab(t, nil, func(l *testkit.Lab, disk *slowLog) {
		idle, consumer := dialWithPipeline(l), dialWithPipeline(l)
		consumer.Send(testkit.Sub("u", "c"))
		consumer.Want("OK")
		thaw := disk.freeze()
		defer thaw()
		consumer.Send(testkit.Pub("t", "m"))

		for range 10 {
			for _, p := range []*testkit.Peer{idle, consumer} {
				p.WantHeartbeat()
				p.Send("NOP\n")
			}
		}
		if !l.TCP.(*Server).queues.DiskStall().Failing {
			l.T.Error("the disk does not count as hung")
		}
	})
}

func TestPublisherKeepsItsHeartbeatsOnASlowDisk(t *testing.T) {
	inSlowLab(t, nil, func(l *testkit.Lab, disk *slowLog) {
		start := time.Now()
		p := dialWithPipeline(l)
		disk.delay.Store(int64(datadir.HangTime - commitTime))
		const sent = 5 * maxPending
		written := flood(p, sent, 1)

		var beats time.Duration
		for answered := 0; answered < sent; {
			switch _, payload, err := p.Next(); string(payload) {
			case "OK":
				answered++
			case string(protocol.Heartbeat):
				beats++
				wantElapsed(l.T, start, beats*time.Second)
			default:
				l.T.Fatalf("got %q and error %v, want OK or a heartbeat", payload, err)
			}
		}
		if err := <-written; err != nil || beats < 10 {
			l.T.Errorf("got %d heartbeats and the write error %v, want at least 10 and no error", beats, err)
		}
	})
}
