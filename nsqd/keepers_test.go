package nsqd

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/cluster"
	"nsqraft/nsqd/copies"
)

// TestKeeperIsTheLeastLaden has an nsqd choose among others that say how laden they are.
func TestKeeperIsTheLeastLaden(t *testing.T) {
	const unknown = -1
	for _, tt := range []struct {
		what   string
		loads  []int
		before int // which of them was the keeper before; -1: none
		best   int
	}{
		{"the least laden", []int{200_000, 100_000, 300_000}, -1, 1},
		{"one that answers", []int{unknown, 900_000, unknown}, -1, 1},
		{"the one before, though it has a little more", []int{100_000, 300_000, 100_000}, 1, 1},
		{"another than before, that has much less", []int{900_000, 300_000, 900_000}, 0, 1},
		{"the one before, if none answers", []int{unknown, unknown, unknown}, 2, 2},
	} {
		t.Run(tt.what, func(t *testing.T) {
			s := New(DefaultOptions(), testLog(t))
			s.ownerID, s.sender = "A", copies.NewSender(copies.SenderOptions{ID: "A", Dial: s.dial})
			var nodes cluster.Nodes
			var addrs []string
			for i, load := range tt.loads {
				addr := laden(t, load)
				addrs = append(addrs, addr)
				nodes.Producers = append(nodes.Producers, listed(t, addr, "", ""))
				if i == tt.before {
					s.keptBy = addr
				}
			}
			s.registry = func(_, _ string, _ url.Values, answer any) error { *answer.(*cluster.Nodes) = nodes; return nil }
			got, err := s.keepers(t.Context())
			if err != nil || len(got) != len(addrs) || got[0].HTTP != addrs[tt.best] {
				t.Fatalf("%v, %v, want %s first of %v", got, err, addrs[tt.best], addrs)
			}
		})
	}
}

// laden returns the address of an nsqd that says how laden it is, once; it closes the connection
// if that is negative.
func laden(t *testing.T, load int) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() { ln.Close(); serving.Wait() })
	serving.Go(func() {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		in := bufio.NewReader(conn)
		in.ReadString('\n') // IDENTIFY
		size, _ := readSize(in)
		readBytes(in, int(size))
		answer := func(text string) {
			head := binary.BigEndian.AppendUint32(nil, uint32(4+len(text)))
			conn.Write(append(append(head, 0, 0, 0, 0), text...))
		}
		answer("{}")
		if line, _ := in.ReadString('\n'); line == "LOAD\n" && load >= 0 {
			answer(strconv.Itoa(load))
		}
	})
	return ln.Addr().String()
}

// TestKeeperIsFarAway: zones come before hosts, whatever is there, and each owner has an order of
// its own, so that those that start at once do not all take the same one.
func TestKeeperIsFarAway(t *testing.T) {
	s := New(&Options{TopologyZone: "a", BroadcastAddress: "self"}, testLog(t))
	here := s.identity().Hostname
	nodes := []cluster.ListedNSQD{listed(t, "near:1", "a", here), listed(t, "zone:1", "a", "h1"), listed(t, "stock:1", "b", "h2")}
	nodes[2].Version = "1.3.0"
	for i := range 4 {
		nodes = append(nodes, listed(t, fmt.Sprintf("far%d:1", i), "b", fmt.Sprint("h", 3+i)))
	}
	first := make(map[string]int)
	for i := range 100 {
		s.ownerID = fmt.Sprint("OWNER", i)
		all := s.candidates(nodes)
		if len(all) != 6 || all[3].near != 0 || all[4].HTTP != "zone:1" || all[5].HTTP != "near:1" {
			t.Fatalf("%+v", all)
		}
		first[all[0].HTTP]++
	}
	for i := range 4 {
		if n := first[fmt.Sprintf("far%d:1", i)]; n < 10 || n > 50 {
			t.Errorf("far%d is the first of %d in 100", i, n)
		}
	}
}

// TestOneHostIsSaidOnce: keepers is asked every second while nobody keeps copies.
func TestOneHostIsSaidOnce(t *testing.T) {
	log := new(logged)
	s := New(DefaultOptions(), hclog.New(&hclog.LoggerOptions{Output: log}))
	near, far := listed(t, "near:1", "", s.identity().Hostname), listed(t, "far:1", "", "h")
	for i, step := range []struct {
		node     cluster.ListedNSQD
		warnings int // so far
	}{{near, 1}, {near, 1}, {far, 1}, {near, 2}, {near, 2}} {
		s.registry = func(_, _ string, _ url.Values, answer any) error {
			answer.(*cluster.Nodes).Producers = []cluster.ListedNSQD{step.node}
			return nil
		}
		if _, err := s.keepers(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := strings.Count(log.String(), "all candidate replicas are on this host"); got != step.warnings {
			t.Errorf("%d warnings after round %d, want %d", got, i+1, step.warnings)
		}
	}
}

// TestOutdatedCopiesGo: an owner that had ended in good order is back with another keeper.
func TestOutdatedCopiesGo(t *testing.T) {
	p := newPair(t, nil)
	topic, _ := p.queue(p.owner, "t", "c")
	p.publish(topic, 0, 10, 0)
	if load, err := p.owner.sender.Load(t.Context(), p.keeper.TCPAddr().String()); err != nil || load != ownerLoad+10 {
		t.Errorf("the keeper's load is %d, %v", load, err)
	}
	p.owner.Close()
	p.eventually("the keeper knows that it has left", func() bool { k := p.keeper.keeper.List()[0]; return k.Left && !k.Connected })
	p.keeper.dropOutdated(p.keeper.keeper.List()[0])
	if kept := p.keeper.keeper.List(); len(kept) != 1 {
		t.Fatalf("%+v, while there are no others", kept)
	}
	p.say(func(c *cluster.Copy) { c.Keeper = "another:4151" })
	p.keeper.dropOutdated(p.keeper.keeper.List()[0])
	if len(p.keeper.keeper.List()) != 1 {
		t.Fatal("the copy was deleted without proof of a newer one")
	}
	p.start(nil)
	p.owner = p.start(func(o *Options) { o.DataPath, o.Copies = p.owner.opts.DataPath, 2 })
	p.whole()
	p.keeper.dropOutdated(p.keeper.keeper.List()[0])
	if kept := p.keeper.keeper.List(); len(kept) != 0 || p.keeper.topics.unfinishedCount() != 0 {
		t.Fatalf("%+v, though another has newer ones", kept)
	}
}

// A keeper that has another address since is the one that the registry means, unless another nsqd is at the old
// one and has newer copies.
func TestKeeperWithAnotherAddress(t *testing.T) {
	for _, tt := range []struct {
		name     string
		moves    int
		other    bool // is at the old address
		complete bool // and has newer copies
		want     int
	}{
		{"once", 1, false, false, 10},
		{"twice", 2, false, false, 10},
		{"the old one is another's", 1, true, false, 10},
		{"the old one is that of a newer keeper", 1, true, true, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newPair(t, func(o *Options) { o.TakeoverAfter = time.Hour })
			topic, _ := p.queue(p.owner, "t", "c")
			p.publish(topic, 0, 10, 0)
			owner, old := p.killed(), p.keeper
			p.owner.stop()
			p.eventually("the owner is gone", func() bool { return !old.keeper.List()[0].Connected })
			moved := old
			for range tt.moves {
				if err := moved.Close(); err != nil {
					t.Fatal(err)
				}
				moved = p.start(func(o *Options) { o.DataPath = old.opts.DataPath })
			}
			if tt.other {
				p.keeper = p.start(func(o *Options) {
					o.TCPAddress, o.HTTPAddress = old.TCPAddr().String(), old.HTTPAddr().String()
				})
			}
			if tt.complete {
				p.owner = p.start(func(o *Options) { o.DataPath, o.Copies = owner, 2 })
				p.whole()
				p.owner.stop()
			}
			kept := moved.keeper.List()[0]
			if err := moved.dropOutdated(kept); err != nil {
				t.Fatal(err)
			}
			if err := moved.takeOverFrom(kept); err != nil && !tt.complete {
				t.Fatal(err)
			}
			if got := moved.topics.unfinishedCount(); got != tt.want {
				t.Errorf("it delivers %d messages, want %d", got, tt.want)
			}
		})
	}
}

// An owner that ended in good order comes back, unless another data path is at its address: then its disk is gone.
func TestCopiesOfAReplacedDiskAreDelivered(t *testing.T) {
	p := newPair(t, nil)
	topic, _ := p.queue(p.owner, "t", "c")
	p.publish(topic, 0, 10, 0)
	p.owner.Close()
	p.eventually("the keeper knows that it has left", func() bool { k := p.keeper.keeper.List()[0]; return k.Left && !k.Connected })
	for _, step := range []struct {
		owner string
		want  int
	}{{cluster.OwnerGone, 0}, {cluster.OwnerReplaced, 10}} {
		p.say(func(c *cluster.Copy) { c.Owner = step.owner })
		for _, k := range p.keeper.keeper.List() {
			if err := p.keeper.dropOutdated(k); err != nil {
				t.Fatal(err)
			}
		}
		if got := p.keeper.topics.unfinishedCount(); got != step.want {
			t.Errorf("while the registry says that the owner is %s, %d messages are delivered, want %d", step.owner, got, step.want)
		}
	}
}

// An owner that is lost while it sends everything anew has given its last messages to a keeper that the registry
// does not know yet. They are delivered all the same, unless the owner has found another since, or is there.
func TestCopiesOfAnOwnerThatWasLostWhileItSentThem(t *testing.T) {
	for _, tt := range []struct {
		owner string
		since time.Duration // the other keeper had everything, after this one was sent some
		want  int
	}{
		{cluster.OwnerGone, -time.Hour, 1},
		{cluster.OwnerReplaced, -time.Hour, 1},
		{cluster.OwnerThere, -time.Hour, 0},
		{cluster.OwnerGone, time.Hour, 0},
		{"", -time.Hour, 0}, // an older nsqlookupd
	} {
		p := &pair{t: t}
		p.keeper = p.start(nil)
		p.copy = cluster.Copy{ID: "LOST", NSQD: "lost:4151", Keeper: "another:4151", Since: time.Now().Add(tt.since), Owner: tt.owner}
		ctx, lose := context.WithCancel(t.Context())
		lost := copies.NewSender(copies.SenderOptions{
			ID: "LOST", Name: func() string { return "lost:4151" }, TakeoverAfter: time.Hour, Log: testLog(t),
			Keepers: func(context.Context) ([]copies.Address, error) {
				return []copies.Address{{TCP: p.keeper.TCPAddr().String()}}, nil
			},
			Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", addr)
			},
			TLS:    func() *tls.Config { return nil },
			Queues: func() []string { return []string{"t:c"} },
			All: func(_ uint64, put func(copies.Batch) error) error {
				last := &Message{ID: MessageID([]byte("0123456789abcdef")), Timestamp: time.Now().UnixNano(), Body: []byte("last")}
				if err := put(batches([]string{"t:c"}, singles([]*Message{last}))[0]); err != nil {
					return err
				}
				<-ctx.Done()
				return ctx.Err()
			},
		})
		ended := make(chan struct{})
		go func() { defer close(ended); lost.Run(ctx, "") }()
		kept := func() cluster.Kept { return slices.Concat(p.keeper.keeper.List(), []cluster.Kept{{}})[0] }
		p.eventually("the keeper has the message", func() bool { return kept().Messages == 1 })
		lose()
		<-ended
		p.eventually("the owner is gone", func() bool { return !kept().Connected })
		if err := p.keeper.dropOutdated(kept()); err != nil {
			t.Fatal(err)
		}
		if k := kept(); k.ID != "" {
			if err := p.keeper.takeOverFrom(k); err != nil {
				t.Fatal(err)
			}
		}
		if got := p.keeper.topics.unfinishedCount(); got != tt.want {
			t.Errorf("owner %q, and the other's copies are from %v later: %d messages are delivered, want %d", tt.owner, tt.since, got, tt.want)
		}
	}
}

func listed(t *testing.T, addr, zone, host string) cluster.ListedNSQD {
	t.Helper()
	name, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		t.Fatal(err)
	}
	return cluster.ListedNSQD{NSQD: cluster.NSQD{BroadcastAddress: name, Hostname: host, TopologyZone: zone, TCPPort: n, HTTPPort: n, Version: Version}}
}
