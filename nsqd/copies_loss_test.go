package nsqd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/copies"
)

// A trio is a scenario with a primary a, its replica b and a third nsqd c.
type trio struct {
	*story
	a, b, c *modelHost
}

// runTrio runs play, and then checks that every acknowledged message reaches every channel.
func runTrio(t *testing.T, name string, play func(s trio)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			story, end := newStory(t, 1)
			defer end()
			s := trio{story, story.hosts[0], story.hosts[1], story.hosts[2]}
			if s.replica() != s.b.name {
				s.b, s.c = s.c, s.b
			}
			play(s)
			s.settle()
			time.Sleep(3 * time.Second)
			s.drain()
		})
	})
}

func (s trio) replica() string { return hostOf(s.a.server.ownCopies().Keeper) }

func (s trio) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// fill publishes 100 messages to topic t of the primary. They count as acknowledged, as they
// would with --copies-required=1.
func (s trio) fill() {
	var bodies [][]byte
	s.mu.Lock()
	for range 100 {
		body := fmt.Sprintf("m%05d", len(s.messages))
		bodies = append(bodies, []byte(body))
		s.messages[body] = &modelMessage{topic: "t", ok: true, finished: map[string]time.Time{}, places: map[string]bool{}}
	}
	s.mu.Unlock()
	if err := s.a.server.FindTopic("t").Publish(bodies, 0); !errors.Is(err, errNotCopied) {
		s.must(err)
	}
	time.Sleep(5 * time.Second) // the queues sync and close their files
}

// destroy loses a host with its disk.
func (s trio) destroy(h *modelHost) {
	if h.server != nil {
		s.kill(h)
	}
	s.replace(h, "")
}

func (s trio) eachFile(h *modelHost, pattern string, change func(path string) error) {
	synctest.Wait()
	paths, _ := filepath.Glob(filepath.Join(h.dir, pattern))
	if len(paths) == 0 {
		s.t.Fatalf("no file matches %s", pattern)
	}
	for _, path := range paths {
		s.must(change(path))
	}
}

func (s trio) backup() string {
	synctest.Wait()
	dir := s.t.TempDir()
	s.must(os.CopyFS(dir, os.DirFS(s.a.dir)))
	return dir
}

func (s trio) wantBacklog(want int) {
	s.t.Helper()
	s.settle()
	time.Sleep(3 * time.Second)
	got := 0
	for _, h := range s.hosts {
		got += h.server.topics.unfinishedCount()
	}
	if got != want {
		s.t.Errorf("%d messages are queued in the cluster, want %d", got, want)
	}
}

func halveFile(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return os.Truncate(path, info.Size()/2)
}

func TestReplicaDeliversWhatItsPrimaryLost(t *testing.T) {
	const segments = "t:one.diskqueue.0*.dat"
	for name, fault := range map[string]func(s trio){
		"truncated after a stop":      func(s trio) { s.stop(s.a); s.eachFile(s.a, segments, halveFile) },
		"truncated after a crash":     func(s trio) { s.kill(s.a); s.eachFile(s.a, segments, halveFile) },
		"truncated while running":     func(s trio) { s.eachFile(s.a, segments, halveFile) },
		"queue removed after a stop":  func(s trio) { s.stop(s.a); s.eachFile(s.a, "t:one.*", os.Remove) },
		"queue removed before a stop": func(s trio) { s.eachFile(s.a, "t:one.*", os.Remove); s.stop(s.a) },
		"backup of a running nsqd":    func(s trio) { dir := s.backup(); s.fill(); s.kill(s.a); s.a.dir = dir },
		"backup of a stopped nsqd": func(s trio) {
			s.stop(s.a)
			dir := s.backup()
			s.start(s.a)
			s.settle()
			s.fill()
			s.stop(s.a)
			s.a.dir = dir
		},
	} {
		for _, moves := range []bool{false, true} {
			runTrio(t, fmt.Sprintf("%s, new replica %v", name, moves), func(s trio) {
				s.fill()
				fault(s)
				s.stop(s.b)
				if !moves {
					s.start(s.b)
				}
				if s.a.server == nil {
					s.start(s.a)
				}
				time.Sleep(10 * time.Second)
				if moves {
					s.start(s.b)
				} else if name != "truncated while running" { // there the primary's depth is stale
					s.wantBacklog(2 * len(s.messages))
				}
			})
		}
	}
	runTrio(t, "queue removed after a crash", func(s trio) {
		s.fill()
		s.kill(s.a)
		s.eachFile(s.a, "t:one.*", os.Remove)
		s.start(s.a)
		s.wantBacklog(200)
	})
	runTrio(t, "a consumer finds the damage", func(s trio) {
		s.fill()
		s.eachFile(s.a, segments, halveFile)
	})
}

func TestReplicaOutlivesPrimaryMetadata(t *testing.T) {
	for name, fault := range map[string]func(p *pair) error{
		"data path": func(p *pair) error {
			return os.Rename(p.owner.opts.DataPath, filepath.Join(p.t.TempDir(), "gone"))
		},
		"nsqd.dat": func(p *pair) error {
			err := errors.Join(p.owner.Close(), os.Remove(p.owner.metadata.path()))
			p.owner = p.start(func(o *Options) { o.DataPath, o.Copies = p.owner.opts.DataPath, 2 })
			p.queue(p.owner, "other", "c")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPair(t, nil)
			topic, _ := p.queue(p.owner, "t", "c")
			p.publish(topic, 0, 100, 0)
			if err := fault(p); err != nil {
				t.Fatal(err)
			}
			_, c := p.queue(p.keeper, "t", "c")
			if got, _ := p.consume(c, 100, all); !slices.Equal(got, numbered(0, 100)) {
				t.Errorf("the replica delivers %q", got)
			}
		})
	}
}

func TestRestartsDoNotGrowTheBacklog(t *testing.T) {
	for name, end := range map[string]func(*story, *modelHost){"stop": (*story).stop, "kill": (*story).kill} {
		runTrio(t, name, func(s trio) {
			s.fill()
			for _, down := range [][]*modelHost{{s.a}, {s.b}, {s.a, s.b}, {s.a, s.c}, {s.a, s.b, s.c}} {
				for _, h := range down {
					end(s.story, h)
				}
				for _, h := range down {
					s.start(h)
					time.Sleep(4 * time.Second) // long enough to choose another replica
				}
				s.wantBacklog(200)
			}
		})
	}
	runTrio(t, "finished while there is no replica", func(s trio) {
		s.fill()
		s.stop(s.c)
		s.stop(s.b)
		s.consume(s.a, "t:one")
		left := s.a.server.topics.unfinishedCount()
		s.start(s.b)
		s.start(s.c)
		s.wantBacklog(left)
	})
}

// The primary moves from b to c, but is lost before the registry names c.
func TestUnregisteredReplicaKeepsTheNewestCopy(t *testing.T) {
	for name, then := range map[string]func(s trio){
		"the old replica returns":  func(s trio) { s.start(s.b) },
		"the old replica is lost":  func(s trio) { s.destroy(s.b) },
		"the new replica restarts": func(s trio) { s.stop(s.c); s.start(s.c); s.start(s.b) },
	} {
		runTrio(t, name, func(s trio) {
			s.fill()
			s.mu.Lock()
			id := s.a.server.ownerID
			record := s.copies[id]
			s.mu.Unlock()
			s.stop(s.b)
			time.Sleep(10 * time.Second)
			s.fill()
			s.destroy(s.a)
			s.mu.Lock()
			record.Since = record.Since.Add(time.Hour) // clocks must not matter
			s.copies[id] = record
			s.mu.Unlock()
			then(s)
		})
	}
}

func TestPrimaryLeavesAFailedReplica(t *testing.T) {
	runTrio(t, "data path removed", func(s trio) {
		s.fill()
		gone := filepath.Join(s.t.TempDir(), "gone")
		s.must(os.Rename(s.b.dir, gone))
		s.b.dir = gone
		time.Sleep(10 * time.Second)
		if s.replica() != s.c.name {
			s.t.Errorf("the replica is %q", s.replica())
		}
		s.destroy(s.b)
		s.destroy(s.a)
	})
	runTrio(t, "replica store removed", func(s trio) {
		s.fill()
		s.eachFile(s.b, "copies", os.RemoveAll)
		time.Sleep(10 * time.Second)
		s.destroy(s.a)
	})
	runTrio(t, "background sync fails", func(s trio) {
		s.fill()
		failed := s.b.server.diskOptions().Failed
		if failed == nil {
			s.t.Fatal("the replica store does not report failures")
		}
		time.Sleep(time.Until(s.b.server.StartTime().Add(21 * time.Second))) // just after a probe
		failed(syscall.EIO)
		time.Sleep(20 * time.Second)
		if err := s.b.server.Health(); s.replica() != s.c.name || err != nil {
			s.t.Errorf("the replica is %q, and the former one reports %v", s.replica(), err)
		}
	})
}

// Consumers of both channels overtake the resend of the first, and leave a few messages unfinished.
func TestResendIncludesMessagesThatConsumersOvertake(t *testing.T) {
	const messages = 30_000
	p := &pair{t: t}
	s := p.start(func(o *Options) { o.Copies, o.MaxBytesPerFile, o.SyncTimeout = 2, 50_000, 10*time.Millisecond })
	topic, one := p.queue(s, "t", "one")
	_, two := p.queue(s, "t", "two")
	p.publish(topic, 0, messages, 0)
	finish := func(body string) bool { return !strings.HasSuffix(body, "000") }
	sent := make(map[string]bool)
	err := s.unfinished(1, func(b copies.Batch) error {
		if len(sent) == 0 {
			p.consume(one, messages, finish)
			p.consume(two, messages, finish)
			p.eventually("unsent segments are removed", func() bool {
				left, _ := filepath.Glob(filepath.Join(s.opts.DataPath, "t:*.000002.dat"))
				return len(left) == 0
			})
		}
		for _, m := range (chunk{count: b.Count, frames: slices.Concat(b.Frames...)}).unpacked() {
			sent[b.Queues[0]+" "+string(m.Body)] = true
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, body := range slices.DeleteFunc(numbered(0, messages), finish) {
		if !sent["t:one "+body] || !sent["t:two "+body] {
			t.Fatalf("unfinished message %s was not resent", body)
		}
	}
}

func TestFailoverOfAPausedTopicReachesEveryChannel(t *testing.T) {
	for name, restart := range map[string]bool{"created on the link": false, "resent": true} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, nil)
			p.queue(p.keeper, "t", "x")
			topic, _ := p.queue(p.owner, "t", "x")
			if err := topic.SetPaused(true); err != nil {
				t.Fatal(err)
			}
			p.queue(p.owner, "t", "y")
			p.publish(topic, 0, 100, 0)
			if restart {
				p.owner.Close()
				p.owner = p.start(func(o *Options) { o.DataPath, o.Copies = p.owner.opts.DataPath, 2 })
				p.whole()
			}
			p.take()
			y := p.keeper.FindTopic("t").FindChannel("y")
			if y == nil {
				t.Fatal("the failover did not create channel y")
			}
			if got, _ := p.consume(y, 100, all); !slices.Equal(got, numbered(0, 100)) {
				t.Errorf("channel y gets %q", got)
			}
		})
	}
}
