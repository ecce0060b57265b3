package nsqd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/internal/nsqtest"
	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/internal/lookup"
)

// A pair are two nsqds on real sockets: the first has its copies at the second. It is their
// registry too.
type pair struct {
	t             *testing.T
	owner, keeper *Server

	mu    sync.Mutex
	nodes []cluster.ListedNSQD
	copy  cluster.Copy
	deaf  bool // it writes nothing down
}

// answer does what nsqlookupds do.
func (p *pair) answer(_, path string, query url.Values, answer any) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch path {
	case "/nodes":
		answer.(*cluster.Nodes).Producers = p.nodes
		return nil
	case "/copies/keep":
		if p.deaf {
			return errors.New("no majority")
		}
		p.copy = cluster.Copy{ID: query.Get("id"), NSQD: query.Get("nsqd"), Keeper: query.Get("keeper")}
	case "/copies/take":
		if p.deaf {
			return errors.New("no majority")
		}
		if p.copy.Keeper != query.Get("keeper") {
			return &lookup.StatusError{Addr: "registry", Status: 409, Text: "NOT_ITS_KEEPER"}
		}
		p.copy.Taken = true
	}
	if p.copy.ID == "" {
		return &lookup.StatusError{Addr: "registry", Status: 404, Text: "NO_COPIES"}
	}
	*answer.(*cluster.Copy) = p.copy
	return nil
}

// say changes what the registry says.
func (p *pair) say(change func(*cluster.Copy)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.copy)
}

// hear has the registry write down what it is told, or not.
func (p *pair) hear(yes bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.deaf = !yes
}

func newPair(t *testing.T, change func(*Options)) *pair {
	t.Helper()
	p := &pair{t: t}
	p.keeper = p.start(nil)
	p.owner = p.start(func(o *Options) {
		o.Copies = 2
		if change != nil {
			change(o)
		}
	})
	p.whole()
	return p
}

func (p *pair) start(change func(*Options)) *Server {
	p.t.Helper()
	o := DefaultOptions()
	o.DataPath, o.TCPAddress, o.HTTPAddress, o.HTTPSAddress, o.BroadcastAddress = p.t.TempDir(), "127.0.0.1:0", "127.0.0.1:0", "", "127.0.0.1"
	if change != nil {
		change(o)
	}
	o.LookupdTCPAddresses = []string{"127.0.0.1:1"}
	if err := o.Validate(); err != nil {
		p.t.Fatal(err)
	}
	o.LookupdTCPAddresses = nil
	s := New(o, testLog(p.t))
	s.registry = p.answer
	if err := s.Open(); err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { s.Close() })
	if o.Copies == 1 {
		p.list(s)
	}
	return s
}

// list has the registry name s alone.
func (p *pair) list(s *Server) {
	self := s.identity()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nodes = []cluster.ListedNSQD{{NSQD: cluster.NSQD{BroadcastAddress: self.BroadcastAddress, TCPPort: self.TCPPort, HTTPPort: self.HTTPPort, Version: Version}}}
}

// whole waits until the keeper has a copy of everything.
func (p *pair) whole() {
	p.t.Helper()
	p.eventually("the keeper has everything", func() bool { _, complete := p.owner.sender.Keeper(); return complete })
}

func (p *pair) eventually(what string, is func() bool) {
	p.t.Helper()
	nsqtest.Poll{Timeout: 20 * time.Second, Interval: 5 * time.Millisecond}.Until(p.t, what, is)
}

// queue returns a topic and its channel on s.
func (p *pair) queue(s *Server, topic, channel string) (*Topic, *Channel) {
	p.t.Helper()
	t, err := s.Topic(topic)
	if err != nil {
		p.t.Fatal(err)
	}
	c, err := t.Channel(channel)
	if err != nil {
		p.t.Fatal(err)
	}
	return t, c
}

func (p *pair) publish(t *Topic, from, to int, delay time.Duration) {
	p.t.Helper()
	for first := from; first < to; first += 50 {
		var bodies [][]byte
		for i := first; i < min(to, first+50); i++ {
			bodies = append(bodies, fmt.Append(nil, i))
		}
		if err := t.Publish(bodies, delay); err != nil {
			p.t.Fatal(err)
		}
	}
}

// consume takes n messages off the channel, finishes those that finish says, and returns all.
func (p *pair) consume(c *Channel, n int, finish func(body string) bool) (bodies []string, attempts uint16) {
	p.t.Helper()
	co := &consumer{timeout: int64(time.Hour), wake: make(chan struct{}, 1)}
	if err := c.subscribe(co, 0); err != nil {
		p.t.Fatal(err)
	}
	c.setReady(co, 1<<30)
	p.eventually(fmt.Sprintf("%d messages come from %s", n, c.name), func() bool {
		for _, d := range c.take(co, nil) {
			bodies, attempts = append(bodies, string(d.body)), max(attempts, d.attempts)
			if finish(string(d.body)) {
				c.finish(co, []MessageID{d.id}, func(_ MessageID, err error) { p.t.Error(err) })
			}
		}
		return len(bodies) >= n
	})
	slices.Sort(bodies)
	return bodies, attempts
}

// take has the keeper deliver what the owner had to, whose connection ends first.
func (p *pair) take() (messages int) {
	p.t.Helper()
	p.owner.stop()
	p.eventually("the owner is gone", func() bool { return !p.keeper.keeper.List()[0].Connected })
	resp, err := http.Post("http://"+p.keeper.HTTPAddr().String()+"/copies/take?id="+p.keeper.keeper.List()[0].ID, "", nil)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	var taken struct{ Messages int }
	if err := json.Unmarshal(body, &taken); resp.StatusCode != http.StatusOK || err != nil {
		p.t.Fatalf("take: %s %s", resp.Status, body)
	}
	return taken.Messages
}

// killed returns a folder with what a kill would leave of the owner's.
func (p *pair) killed() (folder string) {
	p.eventually("no file goes while it is copied", func() bool {
		folder = p.t.TempDir()
		return os.CopyFS(folder, os.DirFS(p.owner.opts.DataPath)) == nil
	})
	return folder
}

func numbered(from, to int) (all []string) {
	for i := from; i < to; i++ {
		all = append(all, fmt.Sprint(i))
	}
	slices.Sort(all)
	return all
}

func all(string) bool { return true }

// A keeper that is taken away hands over also what it has of an owner that is gone, however that has ended.
func TestKeeperThatLeavesHandsOverWhatItKept(t *testing.T) {
	t.Run("of one that has crashed", func(t *testing.T) { leave(t, func(owner *Server) { owner.stop() }) })
	t.Run("of one that was stopped in good order", func(t *testing.T) { leave(t, func(owner *Server) { owner.Close() }) })
}

func leave(t *testing.T, end func(owner *Server)) {
	p := &pair{t: t}
	twice := func(o *Options) { o.Copies, o.TakeoverAfter = 2, time.Hour }
	p.keeper = p.start(twice)
	p.list(p.keeper)
	p.owner = p.start(twice)
	p.whole()
	topic, _ := p.queue(p.owner, "t", "c")
	p.publish(topic, 0, 100, 0)
	end(p.owner)
	p.eventually("the owner is gone", func() bool { return !p.keeper.keeper.List()[0].Connected })
	p.keeper.HandOver()
	p.eventually("the keeper drains", p.keeper.Draining)
	if got := p.keeper.topics.unfinishedCount(); got != 100 {
		t.Errorf("%d messages are handed over, want 100", got)
	}
	select {
	case <-p.keeper.Drained():
		t.Error("it ends while nobody has copies of what is left")
	case <-time.After(4 * drainTick):
	}
	p.start(nil)
	p.eventually("it ends once there is another", func() bool {
		select {
		case <-p.keeper.Drained():
			return true
		default:
			return false
		}
	})
}

// An empty nsqd needs no keeper to hand over to.
func TestNothingIsHandedOverToNobody(t *testing.T) {
	for messages, fails := range map[int]bool{0: false, 1: true} {
		p := &pair{t: t}
		s := p.start(func(o *Options) { o.Copies = 2 })
		topic, _ := p.queue(s, "t", "c")
		p.publish(topic, 0, messages, 0)
		s.HandOver()
		if err := s.Close(); (err != nil) != fails {
			t.Errorf("with %d messages it ends with %v", messages, err)
		}
	}
}

// An nsqd that is started without --copies=2 again has its copies dropped: they are outdated soon.
func TestOwnerGoesBackToOneCopy(t *testing.T) {
	p := newPair(t, nil)
	topic, _ := p.queue(p.owner, "t", "c")
	p.publish(topic, 0, 100, 0)
	self := p.owner.identity()
	if err := p.owner.Close(); err != nil {
		t.Fatal(err)
	}
	if got := p.owner.sender.Problem(); got != "" {
		t.Errorf("one that was stopped in good order complains: %s", got)
	}
	p.eventually("the owner is gone", func() bool { return !p.keeper.keeper.List()[0].Connected })
	kept := p.keeper.keeper.List()[0]
	again := p.start(func(o *Options) {
		o.DataPath, o.HTTPAddress = p.owner.opts.DataPath, fmt.Sprint("127.0.0.1:", self.HTTPPort)
	})
	p.eventually("the registry knows", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.copy.Keeper == p.copy.NSQD
	})
	if err := p.keeper.dropOutdated(kept); err != nil || len(p.keeper.keeper.List()) > 0 {
		t.Errorf("the copies are still there: %v", err)
	}
	if got := again.topics.unfinishedCount(); got != 100 {
		t.Errorf("%d messages are left, want 100", got)
	}
}

// Each channel gets from the keeper what was not finished in it, and nothing else.
func TestKeeperDeliversWhatWasNotFinished(t *testing.T) {
	for _, memory := range []int64{0, 100, 1 << 20} {
		t.Run(fmt.Sprint("memory for ", memory), func(t *testing.T) {
			p := newPair(t, func(o *Options) { o.MemQueueSize = memory })
			topic, one := p.queue(p.owner, "t", "one")
			_, two := p.queue(p.owner, "t", "two")
			p.publish(topic, 0, 3000, 0)
			p.consume(one, 3000, func(body string) bool { return len(body) < 4 }) // 0 to 999
			p.consume(two, 3000, all)
			p.publish(topic, 3000, 3100, 0)
			if got := p.take(); got != 2000+100+100 {
				t.Errorf("%d messages were taken over", got)
			}
			_, one = p.queue(p.keeper, "t", "one")
			if got, attempts := p.consume(one, 2100, all); !slices.Equal(got, numbered(1000, 3100)) || attempts != 1 {
				t.Errorf("the first channel gets %d messages, attempt %d", len(got), attempts)
			}
			_, two = p.queue(p.keeper, "t", "two")
			if got, _ := p.consume(two, 100, all); !slices.Equal(got, numbered(3000, 3100)) {
				t.Errorf("the second channel gets %d messages", len(got))
			}
		})
	}
}

// An owner that is back sets aside what its keeper says to have taken. So that must have copies of its own before.
func TestWhatWasTakenHasCopiesBeforeTheOwnerHears(t *testing.T) {
	p := &pair{t: t}
	twice := func(o *Options) { o.Copies = 2 }
	p.keeper = p.start(twice)
	p.list(p.keeper)
	p.owner = p.start(twice)
	p.whole()
	topic, _ := p.queue(p.owner, "t", "c")
	p.publish(topic, 0, 10, 0)
	p.take()
	ask := func() (taken []byte, err error) {
		return p.owner.sender.Taken(t.Context(), p.keeper.TCPAddr().String())
	}
	if taken, err := ask(); err == nil {
		t.Errorf("without any it says %q", taken)
	}
	p.start(nil)
	p.eventually("the owner hears", func() bool { taken, err := ask(); return err == nil && len(taken) > 0 })
}

// What waits in a topic of the keeper's own until there is a channel is for all that come with a takeover.
func TestTakeoverBringsAllChannelsAtOnce(t *testing.T) {
	p := newPair(t, nil)
	waiting, err := p.keeper.Topic("t")
	if err != nil {
		t.Fatal(err)
	}
	p.publish(waiting, 0, 30, 0)
	topic, _ := p.queue(p.owner, "t", "one")
	p.queue(p.owner, "t", "two")
	p.publish(topic, 30, 100, 0)
	p.take()
	for _, name := range []string{"one", "two"} {
		_, c := p.queue(p.keeper, "t", name)
		if got, _ := p.consume(c, 100, all); !slices.Equal(got, numbered(0, 100)) {
			t.Errorf("channel %s gets %d messages", name, len(got))
		}
	}
}

// What there was before there was a keeper is copied too: in memory, on disk, in flight, deferred.
func TestKeeperGetsWhatWasThereBefore(t *testing.T) {
	p := &pair{t: t}
	p.keeper = p.start(nil)
	p.owner = p.start(func(o *Options) { o.Copies, o.MemQueueSize = 2, 500 })
	p.whole()
	p.keeper.tcp.conns.Close() // gone
	p.eventually("the owner has noticed", func() bool { return p.owner.sender.Epoch() == 0 })
	topic, c := p.queue(p.owner, "t", "c")
	p.publish(topic, 0, 2000, 0)
	p.consume(c, 2000, func(body string) bool { return len(body) < 4 })
	p.publish(topic, 2000, 4000, 0)
	p.publish(topic, 4000, 4100, time.Hour)
	waiting, err := p.owner.Topic("no-channel")
	if err != nil {
		t.Fatal(err)
	}
	p.publish(waiting, 0, 700, 0)
	p.keeper = p.start(nil)
	p.whole()
	p.publish(topic, 4100, 4200, 0)
	if got := p.take(); got != 1000+2000+100+700+100 {
		t.Errorf("%d messages were taken over", got)
	}
	_, c = p.queue(p.keeper, "t", "c")
	if got, _ := p.consume(c, 3100, all); !slices.Equal(got, slices.Sorted(slices.Values(slices.Concat(numbered(1000, 4000), numbered(4100, 4200))))) {
		t.Errorf("the channel gets %d messages", len(got))
	}
	if n := len(c.deferred); n != 100 {
		t.Errorf("%d messages are deferred, want 100", n)
	}
	_, c = p.queue(p.keeper, "no-channel", "late")
	if got, _ := p.consume(c, 700, all); !slices.Equal(got, numbered(0, 700)) {
		t.Errorf("the topic without a channel had %d messages", len(got))
	}
}

// Without a keeper a publisher reads an error if it has asked for that.
func TestPublisherLearnsThatThereIsNoCopy(t *testing.T) {
	p := newPair(t, func(o *Options) { o.CopiesRequired = 2 })
	topic, _ := p.queue(p.owner, "t", "c")
	if err := topic.Publish([][]byte{[]byte("m")}, 0); err != nil {
		t.Error(err)
	}
	p.keeper.tcp.conns.Close()
	p.eventually("a publish fails", func() bool { return topic.Publish([][]byte{[]byte("m")}, 0) == errNotCopied })
	// The word of an unknown outcome: it is delivered all the same.
	if err := apiOf(t, p.owner).publishError(errNotCopied); !strings.Contains(err.Error(), "WRITE_FAILED") {
		t.Errorf("over HTTP the publisher reads %v", err)
	}
}

// A keeper that the registry does not know would not deliver: it counts for nothing.
func TestPublisherLearnsThatNobodyKnowsTheCopy(t *testing.T) {
	p := &pair{t: t, deaf: true}
	p.keeper = p.start(nil)
	p.owner = p.start(func(o *Options) { o.Copies, o.CopiesRequired = 2, 2 })
	p.says("no majority")
	topic, _ := p.queue(p.owner, "t", "c")
	if err := topic.Publish([][]byte{[]byte("m")}, 0); err != errNotCopied {
		t.Errorf("the publisher reads %v", err)
	}
	p.hear(true)
	p.whole()
	if err := topic.Publish([][]byte{[]byte("m")}, 0); err != nil {
		t.Error(err)
	}
}

// What comes damaged from an owner is refused, and changes nothing.
func FuzzRecords(f *testing.F) {
	f.Add([]byte("\x06\x00\x00\x00\x02\x01a"))
	f.Fuzz(func(t *testing.T, records []byte) {
		k, err := copies.OpenKeeper(t.TempDir(), (&Server{opts: DefaultOptions()}).diskOptions())
		if err != nil {
			t.Fatal(err)
		}
		keep, end, err := k.Connect("A", nil)
		if err != nil {
			t.Fatal(err)
		}
		keep(bytes.Clone(records))
		end()
		if err := k.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// An nsqd that is gone for long is succeeded, once; when it comes back it delivers only what its
// keeper never had, also after one more restart, and has copies of that alone.
func TestOwnerComesBackAfterATakeover(t *testing.T) {
	t.Run("by itself", func(t *testing.T) { comeBack(t, 100*time.Millisecond, false) })
	t.Run("by hand", func(t *testing.T) { comeBack(t, 0, false) })
	t.Run("by hand, while the registry has no majority", func(t *testing.T) { comeBack(t, 0, true) })
}

func comeBack(t *testing.T, takeoverAfter time.Duration, deaf bool) {
	p := newPair(t, func(o *Options) { o.TakeoverAfter, o.SyncTimeout = takeoverAfter, 10*time.Millisecond })
	topic, c := p.queue(p.owner, "t", "c")
	p.publish(topic, 0, 1000, 0)
	p.consume(c, 1000, func(body string) bool { return len(body) < 3 })
	p.eventually("the disk knows what is finished", func() bool {
		meta, err := os.ReadFile(filepath.Join(p.owner.opts.DataPath, "t:c.diskqueue.meta.dat"))
		return err == nil && bytes.HasPrefix(meta, []byte("900\n"))
	})
	folder := p.killed()
	p.owner.stop()
	p.hear(!deaf)
	if takeoverAfter == 0 {
		p.take()
	}
	p.hear(true)
	p.eventually("the registry knows of the takeover", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.copy.Taken
	})
	_, taken := p.queue(p.keeper, "t", "c")
	if got, _ := p.consume(taken, 900, all); !slices.Equal(got, numbered(100, 1000)) {
		t.Errorf("the keeper delivers %d messages", len(got))
	}
	p.owner = p.start(func(o *Options) { o.DataPath, o.Copies = folder, 2 })
	p.whole()
	if n := p.owner.topics.unfinishedCount(); n != 0 {
		t.Errorf("%d messages wait at the owner, of which all were taken", n)
	}
	if err := p.owner.Close(); err != nil {
		t.Fatal(err)
	}
	p.owner = p.start(func(o *Options) { o.DataPath, o.Copies = folder, 2 })
	p.whole()
	topic, c = p.queue(p.owner, "t", "c")
	p.publish(topic, 5000, 5010, 0)
	if kept := p.keeper.keeper.List()[0]; kept.Messages != 10 {
		t.Errorf("the keeper has copies of %d messages", kept.Messages)
	}
	if got, _ := p.consume(c, 10, all); !slices.Equal(got, numbered(5000, 5010)) {
		t.Errorf("the owner delivers %d messages: %.20q", len(got), got)
	}
}

// An nsqd that is started again after a crash, before anybody takes over, still has all that it had.
func TestOwnerIsStartedAgainAfterACrash(t *testing.T) {
	p := newPair(t, nil)
	topic, _ := p.queue(p.owner, "t", "c")
	p.publish(topic, 0, 1000, 0)
	folder := p.killed()
	p.owner.stop()
	back := p.start(func(o *Options) { o.DataPath, o.Copies = folder, 2 })
	_, c := p.queue(back, "t", "c")
	if got, _ := p.consume(c, 1000, all); !slices.Equal(got, numbered(0, 1000)) {
		t.Errorf("it delivers %d messages", len(got))
	}
}
