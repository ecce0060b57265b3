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

// patience is how long a cluster may take to be ready.
const patience = time.Minute

// A Member is one nsqlookupd of a cluster.
type Member struct {
	*Lookupd
	ID   string
	Raft string // address of the internal port
}

// StartCluster starts a cluster of n members named n1, n2, ..., with their logs in temporary
// directories, and waits until all are healthy. They stop at the end of the test at the
// latest.
func StartCluster(t testing.TB, n int) []*Member {
	t.Helper()
	var members []*Member
	var initial []string
	for i := range n {
		m := &Member{ID: fmt.Sprintf("n%d", i+1), Raft: nsqtest.FreeAddress(t)}
		members = append(members, m)
		initial = append(initial, m.ID+"="+m.Raft)
	}
	for _, m := range members {
		m.open(t, func(o *lookupd.Options) { o.InitialCluster = initial })
	}
	awaitHealthy(t, members)
	return members
}

// StartWaiting starts an nsqlookupd called id that waits to be added to a cluster.
func StartWaiting(t testing.TB, id string) *Member {
	t.Helper()
	m := &Member{ID: id, Raft: nsqtest.FreeAddress(t)}
	m.open(t, func(o *lookupd.Options) { o.Join, o.RaftAdvertise = "wait", m.Raft })
	return m
}

func (m *Member) open(t testing.TB, change func(*lookupd.Options)) {
	t.Helper()
	m.Lookupd = StartWith(t, func(o *lookupd.Options) {
		// Longer than the scheduling delays of a busy machine, so that leadership is stable.
		o.HeartbeatTimeout, o.ElectionTimeout, o.LeaderLeaseTimeout = time.Second, time.Second, time.Second
		o.NodeID, o.DataPath, o.RaftAddress = m.ID, t.TempDir(), m.Raft
		change(o)
	})
}

// awaitHealthy waits until every member reports all members as healthy.
func awaitHealthy(t testing.TB, members []*Member) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for _, m := range members {
		for m.healthyMembers() < len(members) {
			if time.Now().After(deadline) {
				t.Fatalf("%s does not see %d healthy members after %v", m.ID, len(members), patience)
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
}

// AwaitAbsent waits until m reports the nsqd with that HTTP address as absent. That happens about a second
// after the nsqd has left the lookups, unless it has sent BYE.
func (m *Member) AwaitAbsent(nsqd string) {
	m.t.Helper()
	nsqtest.Poll{Timeout: patience, Interval: 20 * time.Millisecond}.NoError(m.t, func() error {
		status, err := m.status()
		if err == nil && !slices.ContainsFunc(status.Absent, func(a cluster.Absence) bool { return a.NSQD == nsqd }) {
			err = fmt.Errorf("%s does not report nsqd %s as absent", m.ID, nsqd)
		}
		return err
	})
}

// status returns m's response to GET /cluster.
func (m *Member) status() (status cluster.Status, err error) {
	resp, err := http.Get("http://" + m.HTTP + "/cluster")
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
