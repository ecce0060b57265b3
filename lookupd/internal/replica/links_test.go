package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/peerpb"
)

func TestConnectivityFollowsProbesAndReports(t *testing.T) {
	const peer = "n2/b"
	report := func(ls *links, started int64, state peerpb.LinkState) {
		ls.recordReport(&peerpb.LinkReport{Server: peer, Started: started, Link: state}, true)
	}
	succeed := func(ls *links) {
		ls.recordSuccess(peer, time.Now())
		report(ls, 1, peerpb.LinkState_LINK_STEADY)
	}
	fail := func(ls *links, took ...time.Duration) {
		for _, d := range took {
			began := time.Now()
			time.Sleep(d)
			ls.recordFailure(peer, began, peerpb.LinkState_LINK_UNREACHABLE)
		}
	}
	steady, doubtful, broken := connectivity{2, 2}, connectivity{1, 2}, connectivity{1, 1}
	for _, tt := range []struct {
		name   string
		events func(*links)
		want   connectivity
	}{
		{"not probed yet", func(*links) {}, doubtful},
		{"both directions work", succeed, steady},
		{"the peer has not reported", func(ls *links) { ls.recordSuccess(peer, time.Now()) }, doubtful},
		{"probes are overdue", func(ls *links) { succeed(ls); time.Sleep(brokenProbes * minProbeTimeout) }, doubtful},
		{"a pause fails one probe", func(ls *links) { succeed(ls); fail(ls, time.Minute) }, doubtful},
		{"a quick restart fails several", func(ls *links) { succeed(ls); fail(ls, 0, linkTick, linkTick) }, doubtful},
		{"two probes time out", func(ls *links) { succeed(ls); fail(ls, minProbeTimeout, minProbeTimeout) }, broken},
		{"the link has just recovered", func(ls *links) { fail(ls, time.Second, time.Second); succeed(ls) }, doubtful},
		{"the link has stayed up", func(ls *links) {
			fail(ls, time.Second, time.Second)
			succeed(ls)
			time.Sleep(steadyTimeouts * minProbeTimeout)
			succeed(ls)
		}, steady},
		{"the peer cannot reach this member", func(ls *links) { succeed(ls); report(ls, 1, peerpb.LinkState_LINK_STALLED) }, broken},
		{"that report has expired", func(ls *links) { report(ls, 1, peerpb.LinkState_LINK_STALLED); time.Sleep(time.Minute) }, doubtful},
		{"only the peer can dial", func(ls *links) {
			succeed(ls)
			fail(ls, time.Second, time.Second)
			report(ls, 1, peerpb.LinkState_LINK_STEADY)
		}, broken},
		{"the peer has restarted", func(ls *links) {
			succeed(ls)
			fail(ls, time.Second, time.Second)
			report(ls, 2, peerpb.LinkState_LINK_UNKNOWN)
		}, doubtful},
	} {
		synctest.Test(t, func(t *testing.T) {
			ls := new(links)
			ls.track([]raft.Server{{ID: peer, Suffrage: raft.Voter}, {ID: "n3/c", Suffrage: raft.Nonvoter}}, minProbeTimeout)
			tt.events(ls)
			if got := ls.own(); got != tt.want {
				t.Errorf("%s: got %+v, want %+v", tt.name, got, tt.want)
			}
		})
	}
}

func TestReportForAnotherConfigurationIsIgnored(t *testing.T) {
	ls := new(links)
	ls.track([]raft.Server{{ID: "n2/b"}}, minProbeTimeout)
	ls.recordReport(&peerpb.LinkReport{Server: "n2/b", Voters: 4, Confirmed: 4, Possible: 4}, true)
	if got, _ := ls.reportedBy("n2/b", 3); got != (connectivity{0, 3}) {
		t.Errorf("got %+v, want the widest bounds", got)
	}
}
