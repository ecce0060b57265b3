package faults

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// startError runs an nsqlookupd that must exit with status 1, and returns its error.
func startError(t *testing.T, name string, args []string) string {
	t.Helper()
	return harness.StartError(t, name, harness.NSQRaftBin("nsqlookupd"), args)
}

// TestMisconfiguredMemberDoesNotAffectTheCluster starts members of a running cluster with invalid
// combinations of ID, address and data directory. Each must exit with an error that names the
// cause, while the cluster continues to serve lookups.
func TestMisconfiguredMemberDoesNotAffectTheCluster(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupds do not form a cluster")
	}
	t.Parallel()
	otherCluster := harness.StartCluster(t)
	for _, n := range otherCluster.Nodes {
		n.Kill()
	}
	c := harness.StartCluster(t)
	harness.MustSend(t, "POST", c.Nodes[0].HTTP, "/topic/create?topic=steady", "")
	harness.Eventually(t, harness.PropagationTimeout, "all members have the topic", harness.Named(harness.HTTPAddrs(c.Nodes), "/topics", "steady"))
	w := harness.StartMonitor(t, c.Nodes, "/lookup?topic=steady", false, harness.AlwaysLists())
	own := []string{"--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0", "--raft-address=" + harness.FreeAddr(t)}
	victim := c.Nodes[1]

	for _, tt := range []struct {
		name string
		args []string
		want []string // substrings of the error
	}{
		{"a directory that is in use", victim.With(own...), []string{victim.Data, "another process is using it"}},
		{"the directory of another member", c.Nodes[2].With(append(own, "--data-path="+victim.Data)...), []string{victim.Data, "n2", "n3"}},
		{"a directory of another cluster", victim.With(append(own, "--data-path="+otherCluster.Nodes[1].Data)...), []string{otherCluster.Nodes[1].Data, otherCluster.Nodes[1].Raft, victim.Raft}},
		{"an id that is not in the list", victim.With(append(own, "--node-id=n9", "--data-path="+t.TempDir())...), []string{"--initial-cluster", "n9"}},
		{"an address that is not in the list", victim.With(append(own, "--raft-advertise=127.0.0.1:1", "--data-path="+t.TempDir())...), []string{"--raft-advertise", "--initial-cluster"}},
	} {
		output := startError(t, tt.name, tt.args)
		for _, want := range tt.want {
			if !strings.Contains(output, want) {
				t.Errorf("%s: the error is %q, want it to contain %q", tt.name, output, want)
			}
		}
	}
	w.Stop(10)

	// A different --initial-cluster is ignored, because the cluster has already formed.
	other := strings.ReplaceAll("--initial-cluster=n1=127.0.0.1:1,SELF,n3=127.0.0.1:3", "SELF", "n2="+victim.Raft)
	w = harness.StartMonitor(t, c.Without(victim), "/lookup?topic=steady", false, harness.AlwaysLists())
	right := victim.Args
	victim.MustStop()
	victim.Args = victim.With(other)
	victim.MustStart()
	c.WaitReady(victim)
	victim.MustStop()

	// With an empty directory and peers that do not exist, the member must not form a new cluster.
	kept := victim.Data + "-kept"
	if err := os.Rename(victim.Data, kept); err != nil {
		t.Fatal(err)
	}
	logged := victim.LogSize()
	victim.MustStart()
	harness.Eventually(t, harness.StartTimeout, "the empty member listens", victim.Logs("HTTP: listening", logged))
	time.Sleep(4 * time.Second) // an election would start within two heartbeat timeouts
	if err := victim.Ready(); err == nil || victim.Alive() != nil {
		t.Errorf("an empty member without its peers: readiness error %v, exit error %v; want it running and not ready", err, victim.Alive())
	}
	if a, err := harness.Request("GET", victim.HTTP, "/lookup?topic=steady", ""); err != nil || a.Status != http.StatusServiceUnavailable {
		t.Errorf("an empty member without its peers returned %d, %v; want 503", a.Status, err)
	}
	victim.Kill()
	if err := os.RemoveAll(victim.Data); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(kept, victim.Data); err != nil {
		t.Fatal(err)
	}
	victim.Args = right
	victim.MustStart()
	c.WaitReady(victim)
	w.Stop(10)
}

// TestEmptyAndLaggingMembersDoNotFormAQuorum removes the data of one member while another lags
// behind. Neither has the acknowledged topics, so the two must not elect a leader.
func TestEmptyAndLaggingMembersDoNotFormAQuorum(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupds do not form a cluster")
	}
	t.Parallel()
	c := harness.StartCluster(t)
	leader := c.Leader()
	lost, behind := c.Without(leader)[0], c.Without(leader)[1]
	behind.Halt()
	l := harness.StartLoad(t, "acknowledged", []*harness.Node{leader, lost})
	l.AwaitMore(100, harness.ReadyTimeout)
	leader.Kill()
	lost.Kill()
	acknowledged := l.End()
	if err := os.Rename(lost.Data, filepath.Join(t.TempDir(), "lost")); err != nil {
		t.Fatal(err)
	}
	behind.MustSignal(syscall.SIGCONT)
	lost.MustStart()
	for begun := time.Now(); time.Since(begun) < 8*time.Second; time.Sleep(20 * time.Millisecond) { // covers several election timeouts
		for _, n := range []*harness.Node{lost, behind} {
			if missing, err := harness.MissingTopics(n, acknowledged); err == nil && len(missing) > 0 {
				t.Fatalf("a consistent read on %s lacks %d of %d acknowledged topics", n.ID, len(missing), len(acknowledged))
			}
			if a, err := harness.Request("POST", n.HTTP, "/topic/create?topic=too-early", ""); err == nil && a.Status == http.StatusOK {
				t.Fatalf("%s accepts a write although it lacks the %d acknowledged topics", n.ID, len(acknowledged))
			}
		}
	}
	leader.MustStart()
	c.WaitReady(c.Nodes...)
	harness.Eventually(t, harness.ReadyTimeout, "no acknowledged topic is lost", harness.NothingLost(c.Nodes, acknowledged))
	harness.Eventually(t, harness.ReadyTimeout, "three voters", func() error {
		m, err := leader.Membership()
		voters := 0
		for _, member := range m.Members {
			if member.Voter {
				voters++
			}
		}
		if err == nil && (voters != 3 || len(m.Members) != 3) {
			err = fmt.Errorf("%d members, of which %d are voters; want 3 and 3", len(m.Members), voters)
		}
		return err
	})
}
