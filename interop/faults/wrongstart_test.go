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

// refusal starts a process that must end by itself, with status 1, and returns
// what it said.
func refusal(t *testing.T, name string, args []string) string {
	t.Helper()
	return harness.RefusalOf(t, name, harness.OurBin("nsqlookupd"), args)
}

// TestWrongStarts starts nodes of a running cluster in ways that no node may run.
// Each must end with a sentence that says why, and the cluster must not notice.
func TestWrongStarts(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupds are no cluster")
	}
	t.Parallel()
	away := harness.StartCluster(t)
	for _, n := range away.Nodes {
		n.Kill()
	}
	c := harness.StartCluster(t)
	harness.MustSend(t, "POST", c.Nodes[0].HTTP, "/topic/create?topic=steady", "")
	harness.Eventually(t, harness.SeenTimeout, "topic", harness.Named(harness.HTTPAddrs(c.Nodes), "/topics", "steady"))
	w := harness.StartWatch(t, c.Nodes, "/lookup?topic=steady", false, harness.AlwaysLists())
	own := []string{"--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0", "--raft-address=" + harness.FreeAddr(t)}
	victim := c.Nodes[1]

	for _, tt := range []struct {
		name string
		args []string
		want []string // in what it says last
	}{
		{"twice on one folder", victim.With(own...), []string{victim.Data, "another process is using it"}},
		{"another's folder", c.Nodes[2].With(append(own, "--data-path="+victim.Data)...), []string{victim.Data, "n2", "n3"}},
		{"a folder of another cluster", victim.With(append(own, "--data-path="+away.Nodes[1].Data)...), []string{away.Nodes[1].Data, away.Nodes[1].Raft, victim.Raft}},
		{"an id that is not in the list", victim.With(append(own, "--node-id=n9", "--data-path="+t.TempDir())...), []string{"--initial-cluster", "n9"}},
		{"an address that is not in the list", victim.With(append(own, "--raft-advertise=127.0.0.1:1", "--data-path="+t.TempDir())...), []string{"--raft-advertise", "--initial-cluster"}},
	} {
		said := refusal(t, tt.name, tt.args)
		for _, want := range tt.want {
			if !strings.Contains(said, want) {
				t.Errorf("%s: says %q, want %q in it", tt.name, said, want)
			}
		}
	}
	w.Stop(10)

	// A list of other peers: the cluster is formed, so that the list counts no more.
	other := strings.ReplaceAll("--initial-cluster=n1=127.0.0.1:1,SELF,n3=127.0.0.1:3", "SELF", "n2="+victim.Raft)
	w = harness.StartWatch(t, c.Without(victim), "/lookup?topic=steady", false, harness.AlwaysLists())
	right := victim.Args
	victim.MustStop()
	victim.Args = victim.With(other)
	victim.MustStart()
	c.WaitReady(victim)
	victim.MustStop()

	// Its own id, but nothing in the folder, and peers that do not exist: it must not
	// become a cluster of its own.
	kept := victim.Data + "-kept"
	if err := os.Rename(victim.Data, kept); err != nil {
		t.Fatal(err)
	}
	victim.MustStart()
	time.Sleep(2 * time.Second)
	if err := victim.Ready(); err == nil || victim.Alive() != nil {
		t.Errorf("an empty node without its peers: %v, %v; want it to run and not be ready", err, victim.Alive())
	}
	if a, err := harness.Request("GET", victim.HTTP, "/lookup?topic=steady", ""); err != nil || a.Status != http.StatusServiceUnavailable {
		t.Errorf("an empty node without its peers answers %d %v, want 503", a.Status, err)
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

// TestWipedNodeBesideLaggard loses the disk of one node while another is behind. The
// two together have forgotten what was acknowledged, so they must not go on alone.
func TestWipedNodeBesideLaggard(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupds are no cluster")
	}
	t.Parallel()
	c := harness.StartCluster(t)
	leader := c.Leader()
	lost, behind := c.Without(leader)[0], c.Without(leader)[1]
	behind.MustSignal(syscall.SIGSTOP)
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
	for begun := time.Now(); time.Since(begun) < 4*time.Second; time.Sleep(20 * time.Millisecond) {
		for _, n := range []*harness.Node{lost, behind} {
			if missing, err := harness.LostAt(n, acknowledged); err == nil && len(missing) > 0 {
				t.Fatalf("%s, asked consistently, has lost %d of %d acknowledged topics", n.ID, len(missing), len(acknowledged))
			}
			if a, err := harness.Request("POST", n.HTTP, "/topic/create?topic=too-early", ""); err == nil && a.Status == http.StatusOK {
				t.Fatalf("%s acknowledges without the %d acknowledged topics", n.ID, len(acknowledged))
			}
		}
	}
	leader.MustStart()
	c.WaitReady(c.Nodes...)
	harness.Eventually(t, harness.ReadyTimeout, "nothing acknowledged is lost", harness.NothingLost(c.Nodes, acknowledged))
	harness.Eventually(t, harness.ReadyTimeout, "three voters", func() error {
		m, err := leader.Membership()
		voters := 0
		for _, member := range m.Members {
			if member.Voter {
				voters++
			}
		}
		if err == nil && (voters != 3 || len(m.Members) != 3) {
			err = fmt.Errorf("%d members, %d of them voters", len(m.Members), voters)
		}
		return err
	})
}
