package interop

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// copiesOf is what an nsqd answers to GET /copies.
type copiesOf struct {
	Own struct {
		Complete bool
		Problem  string
	}
	Kept []struct {
		ID, Problem string
		Connected   bool
		Messages    int
	}
}

// saysOfCopies returns a check that the nsqd says so of its own messages, or of those that it keeps.
func (d *nsqd) saysOfCopies(want string) func() error {
	return func() error {
		var c copiesOf
		if err := get(d.http, "/copies", &c); err != nil {
			return err
		}
		if said := fmt.Sprintf("%+v", c); !strings.Contains(said, want) {
			return fmt.Errorf("%s says %s", d.http, said)
		}
		return nil
	}
}

// TestCopiesBesideStock has nsqds with --copies=2 where stock's programs are: they say that there
// are no copies, or that nobody would deliver them by itself, and go on.
func TestCopiesBesideStock(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	t.Run("nsqd", func(t *testing.T) {
		t.Parallel()
		c := startCluster(t)
		startNSQDOf(t, "stock", tcpAddrs(c.nodes)...)
		d := startNSQDWith(t, "ours", []string{"--copies=2"}, tcpAddrs(c.nodes)...)
		eventually(t, 20*time.Second, "it says so", d.saysOfCopies("no other nsqd is eligible"))
		mustSend(t, "POST", d.http, "/pub?topic=t", "m")
	})
	t.Run("nsqlookupd", func(t *testing.T) {
		t.Parallel()
		l := startSubject(t, "stock", "--broadcast-address=127.0.0.1")
		keeper := startNSQDOf(t, "ours", l.tcp)
		owner := startNSQDWith(t, "ours", []string{"--copies=2", "--takeover-after=100ms"}, l.tcp)
		eventually(t, 20*time.Second, "the owner says so", owner.saysOfCopies("nsqlookupds do not support replication"))
		mustSend(t, "POST", owner.http, "/pub?topic=t", "m")
		owner.Kill()
		eventually(t, 20*time.Second, "the keeper says so", keeper.saysOfCopies("nsqlookupds do not support replication"))
		var c copiesOf
		if err := get(keeper.http, "/copies", &c); err != nil {
			t.Fatal(err)
		}
		if got := mustSend(t, "POST", keeper.http, "/copies/take?id="+c.Kept[0].ID, ""); got != `{"messages":1}` {
			t.Errorf("taken over by hand: %s", got)
		}
	})
}

// TestKeeperWithAFullDisk fills the disk of an nsqd with the copies of another, which keeps
// what it has, takes more, and finds a second keeper. The first has room again then.
func TestKeeperWithAFullDisk(t *testing.T) {
	skipWithoutOurs(t)
	disk := newTmpfs(t, "8m")
	c := startCluster(t)
	full := startNSQDWith(t, "ours", []string{"--data-path=" + disk.dir}, tcpAddrs(c.nodes)...)
	owner := startNSQDWith(t, "ours", []string{"--copies=2", "--takeover-after=1s"}, tcpAddrs(c.nodes)...)
	eventually(t, 20*time.Second, "there are copies", owner.saysOfCopies("Complete:true Problem:}"))
	mustSend(t, "POST", owner.http, "/topic/create?topic=t", "")
	mustSend(t, "POST", owner.http, "/channel/create?topic=t&channel=c", "")
	const messages = 40
	for i := range messages {
		mustSend(t, "POST", owner.http, "/pub?topic=t", fmt.Sprint(i, strings.Repeat("x", 512<<10)))
	}
	eventually(t, 20*time.Second, "the owner has no copies", owner.saysOfCopies("Complete:false Problem:cannot "))
	startNSQDOf(t, "ours", tcpAddrs(c.nodes)...)
	eventually(t, 30*time.Second, "another keeps them", owner.saysOfCopies("Complete:true"))
	eventually(t, 90*time.Second, "the first has room again", func() error {
		a, err := request("POST", full.http, "/pub?topic=own", strings.Repeat("x", 512<<10))
		if err == nil && a.status != http.StatusOK {
			err = fmt.Errorf("it answers %d %s", a.status, a.body)
		}
		return err
	})
	got := 0
	for _, times := range consume(t, owner.tcp, "t", "c", messages, 20*time.Second) {
		got += times
	}
	if got != messages {
		t.Errorf("the owner delivers %d messages, want %d", got, messages)
	}
}

// TestOwnersOfOneAddress has two nsqds announce the same address, as clones of a host do. Each has copies of
// its own, and what one had that is lost is delivered when somebody says so: nobody can see that it is gone.
func TestOwnersOfOneAddress(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	c := startCluster(t)
	keeper := startNSQDOf(t, "ours", tcpAddrs(c.nodes)...)
	kept := []string{"--copies=2", "--takeover-after=1s"}
	first := startNSQDWith(t, "ours", kept, tcpAddrs(c.nodes)...)
	eventually(t, 20*time.Second, "the first has copies", first.saysOfCopies("Complete:true"))
	same := append(kept, "--broadcast-http-port="+portOf(first.http), "--broadcast-tcp-port="+portOf(first.tcp))
	second := startNSQDWith(t, "ours", same, tcpAddrs(c.nodes)...)
	eventually(t, 20*time.Second, "the second has copies", second.saysOfCopies("Complete:true"))
	for i, d := range []*nsqd{first, second} {
		mustSend(t, "POST", d.http, "/topic/create?topic=t", "")
		mustSend(t, "POST", d.http, "/channel/create?topic=t&channel=c", "")
		mustSend(t, "POST", d.http, "/pub?topic=t", fmt.Sprint("of ", i))
	}
	second.Kill()
	eventually(t, 20*time.Second, "the keeper says why it waits", keeper.saysOfCopies("if a different nsqd uses that address, run nsqctl nsqd takeover"))
	if code, said, _ := nsqctl(t, httpAddrs(c.nodes), "nsqd", "takeover", first.http, "--yes"); code != 0 {
		t.Errorf("nsqctl nsqd takeover: %d\n%s", code, said)
	}
	for d, want := range map[*nsqd]string{first: "of 0", keeper: "of 1"} {
		if got := consume(t, d.tcp, "t", "c", 1, 20*time.Second); got[want] != 1 || len(got) != 1 {
			t.Errorf("%s delivers %v, want %q", d.http, got, want)
		}
	}
}
