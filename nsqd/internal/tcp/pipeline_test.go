//go:build invariants

package tcp

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

const commitTime = 100 * time.Millisecond

// A slowLog is a file system on which the fsyncs of the message log are slow, hang or fail.
type slowLog struct {
	datadir.FS
	delay   atomic.Int64
	hang    atomic.Pointer[chan struct{}]
	failing atomic.Bool
	commits atomic.Int64
}

type slowLogFile struct {
	datadir.File
	disk *slowLog
}

func (d *slowLog) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := d.FS.OpenFile(path, flag)
	if err != nil || !strings.Contains(path, "nsqd.messages.") {
		return f, err
	}
	return slowLogFile{f, d}, nil
}

func (f slowLogFile) SyncData() error {
	d := f.disk
	failing := d.failing.Load()
	d.commits.Add(1)
	time.Sleep(time.Duration(d.delay.Load()))
	if hang := d.hang.Load(); hang != nil {
		<-*hang
	}
	if failing {
		return syscall.EIO
	}
	return nil
}

// freeze makes all commits hang until thaw is called.
func (d *slowLog) freeze() (thaw func()) {
	hang := make(chan struct{})
	d.hang.Store(&hang)
	return func() {
		if d.hang.Swap(nil) != nil {
			close(hang)
		}
	}
}

// inSlowLab runs a scenario on an nsqd with --sync-every=1 whose commits take commitTime. The topics "t" and "u" have
// a channel "c" with one message each, so a publish needs no commit before its write.
func inSlowLab(t *testing.T, change func(*options.Options), scenario func(l *testkit.Lab, disk *slowLog)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		disk := &slowLog{FS: datadir.OS}
		l := testkit.NewLabOn(t, disk, testkit.Log(t), func(o *options.Options) {
			o.SyncEvery, o.SyncTimeout = 1, 24*time.Hour
			if change != nil {
				change(o)
			}
		})
		for _, topic := range []string{"t", "u"} {
			l.Consumer(topic, "c", 0).Conn.Close()
			l.Publish(topic, "first")
		}
		disk.delay.Store(int64(commitTime))
		disk.commits.Store(0)
		scenario(l, disk)
	})
}

// stored returns the number of messages that a scenario of inSlowLab has added to the channel of a topic.
func stored(l *testkit.Lab, topic string) int {
	synctest.Wait()
	return int(l.Stats(stats.Filter{Topic: topic}).Topics[0].Channels[0].MessageCount) - 1
}

func wantOKs(p *testkit.Peer, n int) {
	p.T.Helper()
	for range n {
		p.Want("OK")
	}
}

func wantElapsed(t testing.TB, start time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(start); got != want {
		t.Errorf("the response took %v, want %v", got, want)
	}
}

func TestPipelinedPublishesShareACommitAndWaitForTheirOwn(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	trust := testkit.Trusting(t, a)
	secure := func(p *testkit.Peer) {
		if err := handshake(p, trust); err != nil {
			p.T.Fatal(err)
		}
	}
	for name, upgrade := range map[string]func(p *testkit.Peer){
		"plain":      func(*testkit.Peer) {},
		"subscribed": func(p *testkit.Peer) { p.Send(testkit.Sub("other", "c")); p.Want("OK") },
		"TLS":        func(p *testkit.Peer) { negotiate(p, `"tls_v1":true`); secure(p); p.Want("OK") },
		"snappy":     func(p *testkit.Peer) { negotiate(p, `"snappy":true`); useSnappy(p); p.Want("OK") },
		"deflate":    func(p *testkit.Peer) { negotiate(p, `"deflate":true`); useDeflate(p); p.Want("OK") },
	} {
		t.Run(name, func(t *testing.T) {
			withTLS := func(o *options.Options) { o.TLSCert, o.TLSKey = a.File("nsqd.pem"), a.File("nsqd.key") }
			inSlowLab(t, withTLS, func(l *testkit.Lab, disk *slowLog) {
				p := l.Dial(testkit.DPub("u", "1", "creates the deadline file"))
				p.Want("OK")
				upgrade(p) // of a connection that already has a pipeline
				time.Sleep(time.Minute)
				disk.commits.Store(0)

				start := time.Now()
				p.Send(testkit.Pub("t", "alone"))
				time.Sleep(commitTime / 2)
				p.Send(strings.Repeat(testkit.Pub("t", "m")+testkit.MPub("t", "a", "b")+testkit.DPub("u", "60000", "m"), 100))
				if n := stored(l, "t"); n != 301 {
					l.T.Errorf("%d messages were stored during the first commit, want 301", n)
				}

				p.Want("OK")
				wantElapsed(l.T, start, commitTime)
				p.Want("OK")
				wantElapsed(l.T, start, 2*commitTime)
				wantOKs(p, 299)
				wantElapsed(l.T, start, 2*commitTime)
				if n := disk.commits.Load(); n != 2 {
					l.T.Errorf("the publishes needed %d commits, want 2", n)
				}
			})
		})
	}
}

func TestIncompleteCommandDelaysNoResponse(t *testing.T) {
	next := testkit.MPub("t", "one", "two")
	for cut := range len(next) {
		inSlowLab(t, nil, func(l *testkit.Lab, _ *slowLog) {
			start := time.Now()
			p := l.Dial(testkit.Pub("t", "m") + next[:cut])
			p.Want("OK")
			wantElapsed(l.T, start, commitTime)
			p.Send(next[cut:])
			p.Want("OK")
		})
	}
}

func TestHalfCloseGetsAllResponses(t *testing.T) {
	s := startServer(t, func(o *options.Options) { o.SyncEvery = 1 })
	p := testkit.Dial(t, s, strings.Repeat(testkit.Pub("t", "m"), 3*maxPending))
	if err := p.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	wantOKs(p, 3*maxPending)
	p.WantClosed()
}

func TestResponsesOfAPipelineKeepTheOrderOfTheCommands(t *testing.T) {
	const depth = 40
	for seed := range uint64(10) {
		inSlowLab(t, func(o *options.Options) { o.NonfatalPublishErrors = true }, func(l *testkit.Lab, _ *slowLog) {
			testkit.ReceivePolicies(l.T, l.Server, policy.Policy{Selector: testkit.On("u", ""), MaxDepth: depth})
			rng, p := seeded.Rand(t, seed, 0), l.Dial()
			var want []string
			limited := 1
			for step := range 300 {
				switch n := rng.IntN(10); {
				case step == 100:
					p.Send(testkit.Identify(""))
					want = append(want, "OK")
				case step == 150:
					p.Send(testkit.Sub("other", "c"))
					want = append(want, "OK")
				case step == 250:
					p.Send("CLS\n")
					want = append(want, "CLOSE_WAIT")
				case n < 3:
					p.Send(testkit.Pub("t", "m"))
					want = append(want, "OK")
				case n < 4:
					p.Send(testkit.Pub("e#ephemeral", "m"))
					want = append(want, "OK")
				case n < 7 && limited < depth:
					p.Send(testkit.Pub("u", "m"))
					want, limited = append(want, "OK"), limited+1
				case n < 7:
					p.Send(testkit.DPub("u", "0", "m"))
					want = append(want, "E_DPUB_FAILED DPUB failed queue is full")
				case n < 8 && step > 150:
					p.Send(fmt.Sprintf("FIN %016x\n", step))
					want = append(want, fmt.Sprintf("E_FIN_FAILED FIN %016x", step))
				default:
					time.Sleep(time.Duration(rng.Int64N(int64(commitTime / 2))))
				}
			}

			for i, prefix := range want {
				if _, payload, err := p.Frame(); err != nil || !strings.HasPrefix(string(payload), prefix) {
					l.T.Fatalf("seed %d: response %d is %q with error %v, want %q", seed, i, payload, err, prefix)
				}
			}
			if n := stored(l, "u"); n != depth-1 {
				l.T.Errorf("seed %d: the limited queue accepted %d messages, want %d", seed, n, depth-1)
			}
		})
	}
}

func TestRefusalDoesNotWaitForTheCommitOfALaterPublish(t *testing.T) {
	inSlowLab(t, func(o *options.Options) { o.NonfatalPublishErrors = true }, func(l *testkit.Lab, _ *slowLog) {
		p := l.Dial()
		fillTopic(l.T, l.Server, p)
		time.Sleep(time.Minute)

		start := time.Now()
		p.Send(testkit.Pub("t", "before"))
		synctest.Wait()
		p.Send(testkit.Pub("full", "m") + testkit.Pub("t", "after"))
		p.Want("OK", "E_PUB_FAILED PUB"+fullQueueText)
		wantElapsed(l.T, start, commitTime)
		p.Want("OK")
	})
}

func TestFatalRefusalFollowsThePendingResponsesAndEndsTheCommands(t *testing.T) {
	for refused, want := range map[string]string{
		testkit.Pub("full", "m"): "E_PUB_FAILED PUB" + fullQueueText,
		testkit.Pub("!", "m"):    `E_BAD_TOPIC PUB topic name "!" is not valid`,
		"BAD\n":                  "E_INVALID invalid command BAD",
	} {
		inSlowLab(t, nil, func(l *testkit.Lab, _ *slowLog) {
			p := l.Dial()
			fillTopic(l.T, l.Server, p)
			p.Send(strings.Repeat(testkit.Pub("t", "before"), 50) + refused + testkit.Pub("u", "after"))
			wantOKs(p, 50)
			p.Want(want)
			p.WantClosed()
			if before, after := stored(l, "t"), stored(l, "u"); before != 50 || after != 0 {
				l.T.Errorf("%d messages were stored before the refusal and %d after it, want 50 and 0", before, after)
			}
		})
	}
}

func TestFailedCommitIsTheLastResponse(t *testing.T) {
	inSlowLab(t, nil, func(l *testkit.Lab, disk *slowLog) {
		p := l.Dial(testkit.Pub("t", "synced"))
		time.Sleep(commitTime / 2)
		disk.failing.Store(true)
		p.Send(testkit.MPub("t", "failed") + testkit.Pub("t", "failed too"))
		time.Sleep(commitTime)
		disk.failing.Store(false)
		p.Send(testkit.Pub("t", "synced later") + testkit.Sub("new", "c"))

		p.Want("OK", "E_MPUB_FAILED MPUB failed commit the message log: "+syscall.EIO.Error())
		p.WantClosed()
		if topics := l.Stats(stats.Filter{Topic: "new"}).Topics; len(topics) > 0 {
			l.T.Error("SUB ran after the failure")
		}
		l.Publish("t", "on a new connection")
	})
}

// flood writes n publishes in the background, because nsqd stops reading them. The result receives the write's error.
func flood(p *testkit.Peer, n, size int) <-chan error {
	written := make(chan error, 1)
	go func() {
		var err error
		for command := testkit.Pub("t", strings.Repeat("x", size)); n > 0 && err == nil; n-- {
			_, err = io.WriteString(p.Conn, command)
		}
		written <- err
	}()
	return written
}

func TestPendingPublishesAreBoundedAndHeartbeatsContinueUntilTheDiskHangs(t *testing.T) {
	for _, tt := range []struct{ sent, size, pending int }{
		{sent: 2 * maxPending, size: 1, pending: maxPending},
		{sent: 100, size: 64<<10 - replyOverhead, pending: maxPendingBytes / (64 << 10)},
		{sent: 3, size: maxPendingBytes, pending: 1},
	} {
		inSlowLab(t, func(o *options.Options) { o.MaxMsgSize = maxPendingBytes }, func(l *testkit.Lab, disk *slowLog) {
			p := l.Dial(testkit.Identify(`"heartbeat_interval":1000`))
			p.Want("OK")
			thaw := disk.freeze()
			defer thaw()
			start := time.Now()
			written := flood(p, tt.sent, tt.size)

			for i := range datadir.HangTime / time.Second { // without any answer
				p.WantHeartbeat()
				wantElapsed(l.T, start, (i+1)*time.Second)
			}
			wantSilence(p)
			if n := stored(l, "t"); n != tt.pending {
				l.T.Errorf("%d publishes of %d bytes are pending, want %d", n, tt.size, tt.pending)
			}

			thaw()
			wantOKs(p, tt.sent)
			if err := <-written; err != nil {
				l.T.Error(err)
			}
		})
	}
}

func TestConnectionsShareABoundAndNeverWaitForEachOther(t *testing.T) {
	const connections, sent = 40, 600
	inSlowLab(t, nil, func(l *testkit.Lab, disk *slowLog) {
		thaw := disk.freeze()
		defer thaw()
		var peers []*testkit.Peer
		var writes []<-chan error
		before := 0
		for range connections {
			p := l.Dial()
			peers, writes = append(peers, p), append(writes, flood(p, sent, 1))
			n := stored(l, "t")
			if n == before {
				l.T.Error("a connection could not store its first publish")
			}
			before = n
		}
		if most := maxServerPendingBytes/(1+replyOverhead) + connections; before > most {
			l.T.Errorf("%d publishes are pending, want at most %d", before, most)
		}

		thaw()
		for i, p := range peers {
			wantOKs(p, sent)
			if err := <-writes[i]; err != nil {
				l.T.Error(err)
			}
		}
		synctest.Wait()
		if n := l.TCP.(*Server).pending.Load(); n != 0 {
			l.T.Errorf("%d bytes are still claimed", n)
		}
	})
}

func TestPipeliningPublisherThatNeverReadsIsDisconnected(t *testing.T) {
	inSlowLab(t, nil, func(l *testkit.Lab, disk *slowLog) {
		disk.delay.Store(int64(time.Millisecond))
		p := l.Dial(testkit.Identify(`"heartbeat_interval":1000`))
		if err := <-flood(p, 1_000_000, 1); err == nil {
			l.T.Error("nsqd accepted a million publishes whose responses were not read")
		}
		time.Sleep(time.Minute)
		if n := l.TCP.(*Server).pending.Load(); n != 0 {
			l.T.Errorf("%d bytes are still claimed", n)
		}
	})
}

func TestSilentPublisherTimesOutTwoHeartbeatsAfterItsResponse(t *testing.T) {
	inSlowLab(t, nil, func(l *testkit.Lab, disk *slowLog) {
		disk.delay.Store(int64(5500 * time.Millisecond))
		p := l.Dial(testkit.Identify(`"heartbeat_interval":1000`), testkit.Pub("t", "m"))
		start := time.Now()
		var responses []string
		for {
			_, payload, err := p.Next()
			if err != nil {
				break
			}
			responses = append(responses, string(payload))
		}
		wantElapsed(l.T, start, 7500*time.Millisecond)
		beat := " " + string(protocol.Heartbeat) // the disk counts as hung after the second one
		if got, want := strings.Join(responses, " "), "OK"+beat+beat+" OK"+beat+beat; got != want {
			l.T.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestConsumerFinishesMessagesWhileItsPublishIsPending(t *testing.T) {
	inSlowLab(t, nil, func(l *testkit.Lab, disk *slowLog) {
		p := l.Consumer("u", "c", 1)
		m := p.Message()
		thaw := disk.freeze()
		defer thaw()
		p.Send(testkit.Pub("t", "m"))
		p.Fin(m)
		if n := l.Channel("u", "c").InFlightCount; n != 0 {
			l.T.Errorf("%d messages are in flight, want 0", n)
		}
		thaw()
		p.Want("OK")
	})
}

// countOKs reads until the end of the connection or an error frame.
func countOKs(p *testkit.Peer) (n int, end error) {
	for {
		kind, payload, err := p.Frame()
		if err != nil {
			return n, err
		}
		if kind == protocol.FrameError {
			return n, errors.New(string(payload))
		}
		n++
	}
}

func TestDrainAndShutdownAnswerEveryStoredPublish(t *testing.T) {
	for name, stop := range map[string]func(l *testkit.Lab) error{
		"drain":    func(l *testkit.Lab) error { l.Drain(); return nil },
		"shutdown": func(l *testkit.Lab) error { return l.Close() },
	} {
		for _, delay := range []time.Duration{commitTime, 2 * disconnectTimeout} {
			t.Run(fmt.Sprint(name, " with commits of ", delay), func(t *testing.T) {
				var dir string
				inSlowLab(t, func(o *options.Options) { o.DataPath = t.TempDir(); dir = o.DataPath }, func(l *testkit.Lab, disk *slowLog) {
					disk.delay.Store(int64(delay))
					p := l.Dial()
					written := flood(p, 100_000, 100)
					time.Sleep(delay / 2)
					stopped := make(chan error)
					go func() { stopped <- stop(l) }()

					acknowledged, _ := countOKs(p)
					p.Conn.Close()
					<-written
					if err := errors.Join(<-stopped, l.Close()); err != nil {
						l.T.Fatal(err)
					}

					restarted := testkit.NewLab(l.T, func(o *options.Options) { o.DataPath = dir })
					if n := int(restarted.Channel("t", "c").Depth) - 1; n != acknowledged || n < maxPending {
						l.T.Errorf("%d messages were stored and %d acknowledged, want the same number of at least %d", n, acknowledged, maxPending)
					}
				})
			})
		}
	}
}

// go-nsq would reach its write timeout, and report the stored publishes as failed.
func TestClientCanWriteWhileItsLastResponsesArePending(t *testing.T) {
	for name, stop := range map[string]func(l *testkit.Lab) error{
		"drain":    func(l *testkit.Lab) error { l.Drain(); return nil },
		"shutdown": func(l *testkit.Lab) error { return l.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			inSlowLab(t, nil, func(l *testkit.Lab, disk *slowLog) {
				thaw := disk.freeze()
				defer thaw()
				p := l.Dial(strings.Repeat(testkit.Pub("t", "m"), 10))
				synctest.Wait()
				stopped := make(chan error, 1)
				go func() { stopped <- stop(l) }()
				synctest.Wait()

				p.Conn.SetWriteDeadline(time.Now().Add(2 * disconnectTimeout))
				if err := <-flood(p, 1000, 10_000); err != nil {
					l.T.Errorf("the write failed: %v", err)
				}

				thaw()
				if n, _ := countOKs(p); n != 10 {
					l.T.Errorf("%d publishes were acknowledged, want 10", n)
				}
				if err := <-stopped; err != nil {
					l.T.Error(err)
				}
			})
		})
	}
}

// A reset would make a client or a proxy discard the responses that it has not processed yet.
func TestShutdownDoesNotResetAPipeliningPublisher(t *testing.T) {
	s := startServer(t, func(o *options.Options) { o.SyncEvery = 1 })
	p := testkit.Dial(t, s)
	written := flood(p, 1_000_000, 100)
	const before = 2 * maxPending
	wantOKs(p, before)
	closed := make(chan error)
	go func() { closed <- s.Close() }()

	_, end := countOKs(p)
	if !errors.Is(end, io.EOF) {
		t.Errorf("the connection ended with %v, want EOF", end)
	}
	select {
	case err := <-written:
		if err != nil {
			t.Errorf("a write failed before the client closed the connection: %v", err)
		}
		p.Conn.Close()
	default:
		p.Conn.Close()
		<-written
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

func TestPublishWithoutFsyncOrReplicationStartsNoPipeline(t *testing.T) {
	testkit.InLab(t, unsynced, func(l *testkit.Lab) {
		p := l.Dial(strings.Repeat(testkit.Pub("t", "m"), 10))
		wantOKs(p, 10)
		if n := len(l.TCP.(*Server).publishers.list()); n != 0 {
			l.T.Errorf("%d connections have a pipeline, want 0", n)
		}
	})
}
