//go:build system

package env

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

// openNetns skips the test if network namespaces are not available.
func openNetns(t *testing.T, o ProcessesOptions) *Processes {
	t.Helper()
	o.MinTimeout = nsqtest.Timeout
	if why := NetnsMissing(); why != "" {
		t.Skip(why)
	}
	o.Dir, o.BinDir, o.NoDisks = t.TempDir(), programs(t), true
	e, err := OpenNetns(o)
	return manage(t, e, err)
}

func TestNetnsFaults(t *testing.T) {
	e := openNetns(t, ProcessesOptions{NSQDs: 1})
	ms := time.Millisecond
	for _, f := range []Fault{
		{Kind: Kill, Targets: []string{"n1"}},
		{Kind: Pause, Targets: []string{"n3"}},
		{Kind: Isolate, Targets: []string{"n1"}},
		{Kind: Cut},
		{Kind: Deaf, Targets: []string{"n2"}},
		{Kind: Mute, Targets: []string{"n3"}},
		{Kind: Inbound, Targets: []string{"n1", "n2", "n3"}},
		{Kind: OneWay},
		{Kind: Split, Targets: []string{"n1", "n2"}},
		{Kind: Delay, Targets: []string{"n1"}, Amount: 20 * ms, Jitter: 10 * ms},
		{Kind: Loss, Targets: []string{"n1"}, Percent: 30},
		{Kind: Reorder, Targets: []string{"n1", "n2", "n3"}, Percent: 20},
		{Kind: Reorder, Targets: []string{"n1"}, Percent: 25, Amount: 20 * ms},
		{Kind: Unreach, Targets: []string{"n1"}},
	} {
		if why := e.Missing(f.Kind); why != "" {
			t.Errorf("%s: %s", f, why)
			continue
		}
		f = withDefaultTargets(t, e, f)
		begin(t, e, f)
		end(t, e, f)
	}
	drainNSQD(t, e)
	if ended := e.Ended(); len(ended) > 0 {
		t.Errorf("unexpected exits: %+v", ended)
	}
}

func TestNetnsOverlappingPartitions(t *testing.T) {
	isolateEach(t, openNetns(t, ProcessesOptions{}))
}

// A partitioned member responds to clients, but loses its leadership and cannot commit.
func TestNetnsIsolatedLeader(t *testing.T) {
	e := openNetns(t, ProcessesOptions{})
	_, leader := follower(t, e)
	f := Fault{Kind: Isolate, Targets: []string{leader}}
	begin(t, e, f)
	must(t, ping(t.Context(), nodeOf(e.cluster.Process(leader))))
	for ctx := waitContext(t); ; time.Sleep(10 * time.Millisecond) {
		must(t, ctx.Err())
		if l, err := e.cluster.Leader(ctx); err == nil && l.Name != leader {
			break
		}
	}
	if err := e.cluster.Write(waitContext(t), e.cluster.Process(leader)); err == nil {
		t.Error("a partitioned member committed a write")
	}
	end(t, e, f)
}

func TestNetnsPartitionedNSQDServesClients(t *testing.T) {
	e := openNetns(t, ProcessesOptions{NSQDs: 1})
	nsqd := e.NSQDs()[0]
	ctx, quiet := context.WithCancel(t.Context())
	var talk sync.WaitGroup
	talk.Go(func() { // generates traffic from the nsqd to the nsqlookupds
		for i := 0; ctx.Err() == nil; i++ {
			send(ctx, http.MethodPost, nsqd, fmt.Sprint("/topic/create?topic=t", i))
			time.Sleep(20 * time.Millisecond)
		}
	})
	f := Fault{Kind: CutOff, Targets: []string{nsqd.Name}}
	begin(t, e, f)
	quiet()
	talk.Wait()
	must(t, ping(t.Context(), nsqd))
	end(t, e, f)
}

func TestNetnsCloseRemovesItsLink(t *testing.T) {
	e := openNetns(t, ProcessesOptions{Stock: false, Lookupds: 1})
	name := e.net.(*namespaces).uplink.Attrs().Name
	if _, err := net.InterfaceByName(name); err != nil || !strings.HasPrefix(name, linkPrefix) {
		t.Fatalf("no link %s: %v", name, err)
	}
	begin(t, e, Fault{Kind: Unreach, Targets: []string{"n1"}})
	must(t, e.Close())
	if _, err := net.InterfaceByName(name); err == nil {
		t.Errorf("link %s still exists after Close", name)
	}
}

func TestNetnsFaultsOnUpstream(t *testing.T) {
	injectStockFaults(t, openNetns(t, ProcessesOptions{Stock: true, NSQDs: 1}))
}
