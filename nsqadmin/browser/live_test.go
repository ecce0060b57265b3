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

// stay marks the current document. stayed checks that it has not been reloaded since.
func (tb *tab) stay() { eval[bool](tb, "window.theSamePage = true") }

func (tb *tab) stayed() {
	tb.t.Helper()
	if !eval[bool](tb, "window.theSamePage === true") {
		tb.t.Errorf("%s was reloaded, want a live update", tb.path())
	}
}

// leader waits for a leader and returns it.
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
		time.Sleep(pollInterval)
	}
}

// namesLeader waits until the page names the current leader, which must differ from not, and returns
// it.
func (tb *tab) namesLeader(s *stack, not *localcluster.Process) *localcluster.Process {
	tb.t.Helper()
	for end := time.Now().Add(waitTimeout); ; time.Sleep(pollInterval) {
		p := s.leader()
		if p != not && eval[bool](tb, shows+".includes("+quote("Leader: "+p.Name+" ")+")") {
			return p
		}
		if time.Now().After(end) {
			tb.t.Fatalf("%s is the leader, but the page did not show it within %v:\n%s", p.Name, waitTimeout, tb.text())
		}
	}
}

func TestKilledLeaderIsSeenWithoutAReload(t *testing.T) {
	s, tb := openFilledStack(t)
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

func TestLeaderlessClusterPageListsWhatStillWorks(t *testing.T) {
	s, tb := openFilledStack(t)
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
	tb.until(last.Name+" is shown as waiting", "[...document.querySelectorAll('tr')].some(r => r.innerText.includes("+quote(last.Name)+") && r.innerText.includes('waiting'))")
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

func TestNumbersUpdateWithoutAReload(t *testing.T) {
	s, tb := openFilledStack(t)
	tb.open("/topics/orders/archive")
	tb.fact("Depth", "240")
	tb.stay()
	s.publish("orders", 500)
	tb.fact("Depth", "1,240")
	tb.stayed()
	// A new View is announced once per second, and the page is not fetched more often.
	begun, before := time.Now(), tb.requestCount("/topics/orders/archive")
	for tb.requestCount("/topics/orders/archive") < before+4 {
		if time.Since(begun) > waitTimeout {
			t.Fatalf("the page was fetched %d times in %v, want 4", tb.requestCount("/topics/orders/archive")-before, waitTimeout)
		}
		time.Sleep(pollInterval)
	}
	if took := time.Since(begun); took < 2*time.Second {
		t.Errorf("the page was fetched four times in %v, want at least 2s", took)
	}
	s.channel("newcomer/reader")
	tb.open("/topics")
	tb.see("newcomer")
	tb.stay()
	s.channel("latecomer/reader")
	tb.see("latecomer")
	tb.stayed()
}

func TestPageReconnectsAfterARestartOfNSQAdmin(t *testing.T) {
	s, tb := openFilledStack(t)
	tb.expect("net::ERR_") // requests fail while nsqadmin is down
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

// A connection can stall without closing, as when a laptop is suspended.
func TestStalledConnectionIsNotShownAsLive(t *testing.T) {
	s, tb := openFilledStack(t)
	tb.expect("net::ERR_") // aborted requests
	tb.open("/topics/orders/archive")
	tb.see("Live")
	tb.until("the age of the data is hidden", "document.querySelector('#age').hidden")
	tb.stay()
	if err := s.Admin().Pause(); err != nil {
		t.Fatal(err)
	}
	tb.see("Reconnecting")
	tb.until("the page shows the age of its data", "/^Data from .*:.*:.*, \\d+ s old$/.test(document.querySelector('#age').innerText)")
	tb.until("the age is visible", "getComputedStyle(document.querySelector('#age')).opacity === '1'")
	tb.shot("silence")
	s.publish("orders", 500)
	if err := s.Admin().Resume(); err != nil {
		t.Fatal(err)
	}
	tb.fact("Depth", "1,240")
	tb.see("Live")
	tb.until("the age is hidden again", "document.querySelector('#age').hidden")
	tb.stayed()
}

// With a hung nsqd, upstream nsqadmin's pages take five seconds and omit its statistics.
func TestHungNSQDDelaysNoPageAndKeepsItsStatistics(t *testing.T) {
	s := newStack(t)
	s.fill()
	r := newReader(t, s.base)
	paths := pagePaths(s, "orders", "billing")
	r.sees("/topics/orders/archive", "240")
	// Use each page's best time. A wait for the nsqd would affect every request, but a busy machine would
	// not.
	slowest := func() (took time.Duration, path string) {
		for _, p := range paths {
			best := waitTimeout
			for range 5 {
				begun := time.Now()
				if got := r.get(p); got.status != http.StatusOK {
					t.Errorf("%s: status %d, want 200", p, got.status)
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
	got := r.until("/topics/orders/archive", "shows the age of the statistics of "+hung.Name, func(s *response) bool {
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
		tb.expect("502") // the status of the page that lists the result for each nsqd
		tb.open("/topics/orders/archive")
		tb.button("Pause")
		tb.see("Retry failed targets")
		tb.audit("after an action without a response from one nsqd")
		tb.shot("nsqd-stopped-outcome")
		tb.width(390)
		tb.audit("the same on a phone")
	}
	if err := hung.Resume(); err != nil {
		t.Fatal(err)
	}
	r.until("/topics/orders/archive", "is up to date again", func(s *response) bool {
		return !staleDepth.MatchString(words(s.doc)) && strings.Contains(words(s.doc), "Reporting 2 of 2 nsqds")
	})
}
