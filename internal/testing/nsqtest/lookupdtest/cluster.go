package lookupdtest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd"
)

var poll = nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 20 * time.Millisecond}

// A Member is one nsqlookupd of a cluster.
type Member struct {
	*Lookupd
	ID   string
	Raft string // address of the internal port

	data    string
	initial []string // --initial-cluster; nil if the member waits to be added
}

// StartCluster starts a cluster of n members named n1, n2, ..., with their logs in temporary
// directories, and waits until all are healthy. They stop at the end of the test at the
// latest.
//
// On the real clock, the Raft timeouts never expire, so the leader changes only through a transfer.
// A test that needs an election must use nsqtest.Simulate, in which the timeouts are the defaults.
func StartCluster(t testing.TB, n int) []*Member {
	t.Helper()
	var members []*Member
	var initial []string
	for i := range n {
		m := &Member{ID: fmt.Sprintf("n%d", i+1), Raft: nsqtest.FreeAddress(t), data: t.TempDir()}
		members = append(members, m)
		initial = append(initial, m.ID+"="+m.Raft)
	}
	for _, m := range members {
		m.initial = initial
	}

	// The first election needs a timeout to expire, so n1 starts with the defaults.
	first := members[0]
	first.open(t, 0)
	for _, m := range members[1:] {
		m.open(t, stableTimeout(t))
	}
	awaitHealthy(t, members)
	if n > 1 && !nsqtest.Simulated(t) { // a sole member cannot lose its leadership
		members[1].transferTo()
		first.Close()
		first.open(t, stableTimeout(t))
		if n > 2 {
			// A new leader contacts n1 at once. The present one would wait for its next heartbeat.
			members[2].transferTo()
		}
		awaitHealthy(t, members)
	}
	return members
}

// StartWaiting starts an nsqlookupd called id that waits to be added to a cluster.
func StartWaiting(t testing.TB, id string) *Member {
	t.Helper()
	m := &Member{ID: id, Raft: nsqtest.FreeAddress(t), data: t.TempDir()}
	m.open(t, stableTimeout(t))
	return m
}

// open starts the member with the given Raft timeouts; 0 selects the default. A second call reuses
// the addresses and the data.
func (m *Member) open(t testing.TB, timeout time.Duration) {
	t.Helper()
	m.Lookupd = StartWith(t, func(o *lookupd.Options) {
		if m.Lookupd != nil {
			o.TCPAddress, o.HTTPAddress = m.TCP, m.HTTP
		}
		o.HeartbeatTimeout, o.ElectionTimeout, o.LeaderLeaseTimeout = timeout, timeout, timeout
		o.NodeID = m.ID
		o.DataPath = m.data
		o.RaftAddress = m.Raft
		o.InitialCluster = m.initial
		if m.initial == nil {
			o.Join = "wait"
			o.RaftAdvertise = m.Raft
		}
	})
}

// stableTimeout returns Raft timeouts that cannot expire by accident in t.
func stableTimeout(t testing.TB) time.Duration {
	if nsqtest.Simulated(t) {
		return 0
	}
	return nsqtest.Timeout
}

// transferTo waits until m has become the leader through a transfer.
func (m *Member) transferTo() {
	m.t.Helper()
	poll.NoError(m.t, func() error {
		resp, err := nsqtest.HTTPClient(m.t).Post("http://"+m.HTTP+"/cluster/transfer?to="+m.ID, "", nil)
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("transfer the leadership to %s: %s", m.ID, resp.Status)
		}
		return nil
	})
}

// awaitHealthy waits until every member reports all members as healthy.
func awaitHealthy(t testing.TB, members []*Member) {
	t.Helper()
	for _, m := range members {
		poll.Until(t, m.ID+" reports all members as healthy", func() bool { return m.healthyMembers() >= len(members) })
	}
}

// AwaitAbsent waits until m reports the nsqd with that HTTP address as absent. That happens about a second
// after the nsqd has left the lookups, unless it has sent BYE.
func (m *Member) AwaitAbsent(nsqd string) {
	m.t.Helper()
	poll.NoError(m.t, func() error {
		status, err := m.status()
		if err == nil && !slices.ContainsFunc(status.Absent, func(a cluster.Absence) bool { return a.NSQD == nsqd }) {
			err = fmt.Errorf("%s does not report nsqd %s as absent", m.ID, nsqd)
		}
		return err
	})
}

// status returns m's response to GET /cluster.
func (m *Member) status() (status cluster.Status, err error) {
	resp, err := nsqtest.HTTPClient(m.t).Get("http://" + m.HTTP + "/cluster")
	if err != nil {
		return status, err
	}
	defer resp.Body.Close()
	err = json.NewDecoder(resp.Body).Decode(&status)
	return status, err
}

// healthyMembers returns the number of members that m reports as healthy.
func (m *Member) healthyMembers() (healthy int) {
	status, err := m.status()
	if err != nil {
		return 0
	}
	for _, member := range status.Members {
		if member.Healthy {
			healthy++
		}
	}
	return healthy
}
