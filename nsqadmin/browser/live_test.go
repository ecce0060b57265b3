package browser

import (
	"context"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/localcluster"
)

// stay notes that the tab has not left its page; stayed checks it.
func (tb *tab) stay() { eval[bool](tb, "window.theSamePage = true") }

func (tb *tab) stayed() {
	tb.t.Helper()
	if !eval[bool](tb, "window.theSamePage === true") {
		tb.t.Errorf("%s was loaded anew; what is new should have come by itself", tb.path())
	}
}

// leader returns who leads.
func (s *stack) leader() *localcluster.Process {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startWithin)
	defer cancel()
	for {
		p, err := s.Leader(ctx)
		if err == nil {
			return p
		}
		if ctx.Err() != nil {
			s.t.Fatal(err)
		}
		time.Sleep(glance)
	}
}

// namesLeader waits until the page names the member that leads, and returns it. It is
// another than not.
func (tb *tab) namesLeader(s *stack, not *localcluster.Process) *localcluster.Process {
	tb.t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(glance) {
		p := s.leader()
		if p != not && eval[bool](tb, shows+".includes("+quote("Leader: "+p.Name+" ")+")") {
			return p
		}
		if time.Now().After(end) {
			tb.t.Fatalf("%s leads, and not within %v the page said so:\n%s", p.Name, patience, tb.text())
		}
	}
}

func TestKilledLeaderIsSeenWithoutAReload(t *testing.T) {
	s, tb := look(t)
	tb.open("/cluster")
	old := tb.namesLeader(s, nil)
	tb.shot("cluster-before")
	tb.stay()
	if err := old.Kill(); err != nil {
		t.Fatal(err)
	}
	killed := time.Now()
	tb.namesLeader(s, old)
	t.Logf("the page names the next leader %v after the kill", time.Since(killed).Round(time.Millisecond))
	tb.see(old.Name + " unreachable")
	tb.see("cannot lose another")
	tb.stayed()
	tb.shot("cluster-leader-killed")
	if err := old.Start(); err != nil {
		t.Fatal(err)
	}
	tb.see("can lose 1 more")
	tb.gone(old.Name + " unreachable")
	tb.stayed()
	tb.audit("after an election")
	tb.shot("cluster-healed")
}

func TestLeaderlessClusterSaysWhatWorksAndWhatWaits(t *testing.T) {
	s, tb := look(t)
	tb.open("/cluster")
	tb.see("can lose 1 more")
	tb.stay()
	last := s.Lookupds()[2]
	for _, p := range s.Lookupds()[:2] {
		if err := p.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	tb.see("The nsqlookupd cluster has lost its quorum.")
	tb.see("Lookups: consumers find the nsqds that were registered")
	tb.see("each member lists the nsqds connected to it")
	tb.see("Unavailable Consistent reads and failovers.")
	tb.see("Start n1 and n2 again")
	tb.until(last.Name+" waits, and is not said to refuse lookups", "[...document.querySelectorAll('tr')].some(r => r.innerText.includes("+quote(last.Name)+") && r.innerText.includes('waiting'))")
	tb.stayed()
	tb.audit("without a leader")
	tb.shot("cluster-leaderless")
	tb.open("/topics")
	tb.see("orders")
	for _, p := range s.Lookupds()[:2] {
		if err := p.Start(); err != nil {
			t.Fatal(err)
		}
	}
	tb.open("/cluster")
	tb.see("can lose 1 more")
}

func TestNumbersMoveWithoutAReload(t *testing.T) {
	s, tb := look(t)
	tb.open("/topics/orders/archive")
	tb.fact("Depth", "240")
	tb.stay()
	s.publish("orders", 500)
	tb.fact("Depth", "1,240")
	tb.stayed()
	// There is something new once a second, and no more than that is asked for.
	begun, before := time.Now(), tb.asked("/topics/orders/archive")
	for tb.asked("/topics/orders/archive") < before+4 {
		if time.Since(begun) > patience {
			t.Fatalf("the page was fetched %d times in %v", tb.asked("/topics/orders/archive")-before, patience)
		}
		time.Sleep(glance)
	}
	if took := time.Since(begun); took < 2*time.Second {
		t.Errorf("the page was fetched four times in %v", took)
	}
	s.channel("newcomer/reader")
	tb.open("/topics")
	tb.see("newcomer")
	tb.stay()
	s.channel("latecomer/reader")
	tb.see("latecomer")
	tb.stayed()
}

func TestRestartOfNsqadminIsBridged(t *testing.T) {
	s, tb := look(t)
	tb.expect("net::ERR_") // while it is away: refused, reset, cut short
	tb.open("/topics/orders/archive")
	tb.see("Live")
	tb.stay()
	if err := s.Admin().Kill(); err != nil {
		t.Fatal(err)
	}
	tb.see("Reconnecting")
	tb.shot("reconnecting")
	s.publish("orders", 500)
	if err := s.Admin().Start(); err != nil {
		t.Fatal(err)
	}
	tb.fact("Depth", "1,240")
	tb.see("Live")
	tb.stayed()
}

// A link may go without a word, as when a lid is closed: no connection ends, and nothing comes.
func TestSilenceIsNotLive(t *testing.T) {
	s, tb := look(t)
	tb.expect("net::ERR_") // requests that are given up
	tb.open("/topics/orders/archive")
	tb.see("Live")
	tb.until("it is silent about the age of its numbers", "document.querySelector('#age').hidden")
	tb.stay()
	if err := s.Admin().Pause(); err != nil {
		t.Fatal(err)
	}
	tb.see("Reconnecting")
	tb.until("it says how old its numbers are", "/^Data from .*:.*:.*, \\d+ s old$/.test(document.querySelector('#age').innerText)")
	tb.until("that can be seen", "getComputedStyle(document.querySelector('#age')).opacity === '1'")
	tb.shot("silence")
	s.publish("orders", 500)
	if err := s.Admin().Resume(); err != nil {
		t.Fatal(err)
	}
	tb.fact("Depth", "1,240")
	tb.see("Live")
	tb.until("it is silent about it again", "document.querySelector('#age').hidden")
	tb.stayed()
}

// A hung nsqd costs stock nsqadmin's pages five seconds, and its numbers vanish.
func TestStoppedNSQDSlowsNoPageAndItsNumbersStay(t *testing.T) {
	s := newStack(t)
	s.fill()
	r := newReader(t, s.base)
	paths := pagePaths(s, "orders", "billing")
	r.sees("/topics/orders/archive", "240")
	// Each page at its best: what waits for an nsqd does so every time, what waits for
	// a busy machine does not.
	slowest := func() (took time.Duration, path string) {
		for _, p := range paths {
			best := patience
			for range 5 {
				begun := time.Now()
				if got := r.get(p); got.status != http.StatusOK {
					t.Errorf("%s: %d", p, got.status)
				}
				best = min(best, time.Since(begun))
			}
			if best > took {
				took, path = best, p
			}
		}
		return took, path
	}
	before, _ := slowest()
	hung := s.NSQDs()[0]
	if err := hung.Pause(); err != nil {
		t.Fatal(err)
	}
	staleDepth := regexp.MustCompile(`\b120 \S+ s ago`) // the page can also show the age of a pause
	got := r.until("/topics/orders/archive", "says how old the numbers of "+hung.Name+" are", func(s *sheet) bool {
		return staleDepth.MatchString(words(s.doc))
	})
	expectPage(t, got, http.StatusOK, "240")
	expectPage(t, r.get("/waiting?topic=orders&channel=billing"), http.StatusOK, "nsqd "+hung.HTTP+": unreachable")
	after, path := slowest()
	t.Logf("the slowest page takes %v, with an nsqd stopped %v", before.Round(time.Microsecond), after.Round(time.Microsecond))
	// 150 ms is what a page may wait for the clients of a channel.
	if limit := 10*max(before, 10*time.Millisecond) + 150*time.Millisecond; after > limit {
		t.Errorf("with an nsqd stopped %s takes %v, want at most %v", path, after, limit)
	}
	if chromium != nil {
		tb := newTab(t, s.base)
		tb.open("/topics/orders/archive")
		tb.see(" s ago")
		tb.audit("with an nsqd stopped")
		tb.shot("nsqd-stopped-channel")
		tb.open("/nodes")
		tb.see(hung.HTTP)
		tb.audit("with an nsqd stopped")
		tb.shot("nsqd-stopped-nodes")
		tb.expect("502") // that of the page that says which nsqd did it
		tb.open("/topics/orders/archive")
		tb.button("Pause")
		tb.see("Retry failed targets")
		tb.audit("after an action that one nsqd did not answer")
		tb.shot("nsqd-stopped-outcome")
		tb.width(390)
		tb.audit("the same on a phone")
	}
	if err := hung.Resume(); err != nil {
		t.Fatal(err)
	}
	r.until("/topics/orders/archive", "is up to date again", func(s *sheet) bool {
		return !staleDepth.MatchString(words(s.doc)) && strings.Contains(words(s.doc), "Reporting 2 of 2 nsqds")
	})
}
