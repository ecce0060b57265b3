package faults

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestCopiesBesideStock has nsqds with --copies=2 where stock's programs are: they say that there
// are no copies, or that nobody would deliver them by itself, and go on.
func TestCopiesBesideStock(t *testing.T) {
	harness.SkipWithoutOurs(t)
	t.Parallel()
	t.Run("nsqd", func(t *testing.T) {
		t.Parallel()
		c := harness.StartCluster(t)
		harness.StartNSQDOf(t, "stock", harness.TCPAddrs(c.Nodes)...)
		d := harness.StartNSQDWith(t, "ours", []string{"--copies=2"}, harness.TCPAddrs(c.Nodes)...)
		harness.Eventually(t, 20*time.Second, "it says so", d.ReportsCopies("no other nsqd is eligible"))
		harness.MustSend(t, "POST", d.HTTP, "/pub?topic=t", "m")
	})
	t.Run("nsqlookupd", func(t *testing.T) {
		t.Parallel()
		l := harness.StartSubject(t, "stock", "--broadcast-address=127.0.0.1")
		keeper := harness.StartNSQDOf(t, "ours", l.TCP)
		owner := harness.StartNSQDWith(t, "ours", []string{"--copies=2", "--takeover-after=100ms"}, l.TCP)
		harness.Eventually(t, 20*time.Second, "the owner says so", owner.ReportsCopies("nsqlookupds do not support replication"))
		harness.MustSend(t, "POST", owner.HTTP, "/pub?topic=t", "m")
		owner.Kill()
		harness.Eventually(t, 20*time.Second, "the keeper says so", keeper.ReportsCopies("nsqlookupds do not support replication"))
		var c harness.CopiesOf
		if err := harness.Get(keeper.HTTP, "/copies", &c); err != nil {
			t.Fatal(err)
		}
		if got := harness.MustSend(t, "POST", keeper.HTTP, "/copies/take?id="+c.Kept[0].ID, ""); got != `{"messages":1}` {
			t.Errorf("taken over by hand: %s", got)
		}
	})
}

// TestKeeperWithAFullDisk fills the disk of an nsqd with the copies of another, which keeps
// what it has, takes more, and finds a second keeper. The first has room again then.
func TestKeeperWithAFullDisk(t *testing.T) {
	t.Parallel()
	harness.SkipWithoutOurs(t)
	disk := harness.NewTmpfs(t, "8m")
	c := harness.StartCluster(t)
	full := harness.StartNSQDWith(t, "ours", []string{"--data-path=" + disk.Dir, "--disk-reserve=65536"}, harness.TCPAddrs(c.Nodes)...)
	owner := harness.StartNSQDWith(t, "ours", []string{"--copies=2", "--takeover-after=1s"}, harness.TCPAddrs(c.Nodes)...)
	harness.Eventually(t, 20*time.Second, "there are copies", owner.ReportsCopies("Complete:true Problem:}"))
	harness.MustSend(t, "POST", owner.HTTP, "/topic/create?topic=t", "")
	harness.MustSend(t, "POST", owner.HTTP, "/channel/create?topic=t&channel=c", "")
	const messages = 40
	for i := range messages {
		harness.MustSend(t, "POST", owner.HTTP, "/pub?topic=t", fmt.Sprint(i, strings.Repeat("x", 512<<10)))
	}
	harness.Eventually(t, 20*time.Second, "the owner has no copies", owner.ReportsCopies("Complete:false Problem:cannot "))
	harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	harness.Eventually(t, 30*time.Second, "another keeps them", owner.ReportsCopies("Complete:true"))
	harness.Eventually(t, 90*time.Second, "the first has room again", func() error {
		a, err := harness.Request("POST", full.HTTP, "/pub?topic=own", strings.Repeat("x", 512<<10))
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("it answers %d %s", a.Status, a.Body)
		}
		return err
	})
	got := 0
	for _, times := range harness.Consume(t, owner.TCP, "t", "c", messages, 20*time.Second) {
		got += times
	}
	if got != messages {
		t.Errorf("the owner delivers %d messages, want %d", got, messages)
	}
}

// TestOwnersOfOneAddress has two primaries advertise the same address, as clones of a host do. Each
// has its own copy, and the loss of one causes the failover of that one only.
func TestOwnersOfOneAddress(t *testing.T) {
	harness.SkipWithoutOurs(t)
	t.Parallel()
	c := harness.StartCluster(t)
	keeper := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	kept := []string{"--copies=2", "--takeover-after=1s"}
	first := harness.StartNSQDWith(t, "ours", kept, harness.TCPAddrs(c.Nodes)...)
	harness.Eventually(t, 20*time.Second, "the first has copies", first.ReportsCopies("Complete:true"))
	same := append(kept, "--broadcast-http-port="+harness.PortOf(first.HTTP), "--broadcast-tcp-port="+harness.PortOf(first.TCP))
	second := harness.StartNSQDWith(t, "ours", same, harness.TCPAddrs(c.Nodes)...)
	harness.Eventually(t, 20*time.Second, "the second has copies", second.ReportsCopies("Complete:true"))
	for i, d := range []*harness.NSQD{first, second} {
		harness.MustSend(t, "POST", d.HTTP, "/topic/create?topic=t", "")
		harness.MustSend(t, "POST", d.HTTP, "/channel/create?topic=t&channel=c", "")
		harness.MustSend(t, "POST", d.HTTP, "/pub?topic=t", fmt.Sprint("of ", i))
	}
	second.Kill()
	for d, want := range map[*harness.NSQD]string{first: "of 0", keeper: "of 1"} {
		if got := harness.Consume(t, d.TCP, "t", "c", 1, 20*time.Second); got[want] != 1 || len(got) != 1 {
			t.Errorf("%s delivers %v, want %q", d.HTTP, got, want)
		}
	}
}
