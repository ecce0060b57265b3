package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// wantStore checks that n serves the given number of topics, and that its files are those of the
// given log store.
func wantStore(t *testing.T, n *harness.Node, store string, topics int) {
	t.Helper()
	harness.Eventually(t, harness.ReadyTimeout, fmt.Sprintf("%s serves %d topics", n.ID, topics), func() error {
		known, err := harness.Names(n.HTTP, "/topics?consistent=true")
		if err == nil && len(known) != topics {
			err = fmt.Errorf("it has %d topics", len(known))
		}
		return err
	})
	if _, err := os.Stat(filepath.Join(n.Data, "log")); (err == nil) != (store == "wal") {
		t.Fatalf("%s does not use %s; its WAL directory: %v", n.ID, store, err)
	}
}

// A cluster changes its log store member by member, each time after kill -9.
func TestRollingLogStoreChangeKeepsTheRegistry(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd has no log")
	}
	t.Parallel()
	c, topics := harness.StartCluster(t, "--raft-log-store=boltdb"), 0
	for _, store := range []string{"boltdb", "wal", "boltdb"} {
		for _, n := range c.Nodes {
			topics++
			harness.MustSend(t, "POST", n.HTTP, fmt.Sprint("/topic/create?topic=t", topics), "")
			n.Kill()
			n.Args[len(n.Args)-1] = "--raft-log-store=" + store
			n.MustStart()
			c.WaitReady(c.Nodes...)
			wantStore(t, n, store, topics)
		}
	}
	harness.Eventually(t, harness.ReadyTimeout, "the members agree", c.Agree)
}

func TestLogStoreMigrationIsPostponedWithoutDiskSpace(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd has no log")
	}
	t.Parallel()
	const topics, left = 4000, 200 << 10
	v := harness.NewTmpfs(t, "16m")
	n := harness.NewSingleNode(t, filepath.Join(v.Dir, "data"))
	plain := slices.Clip(n.Args)
	n.Args = append(plain, "--raft-log-store=boltdb")
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "the member is ready", n.Ready)
	harness.RegisterMany(t, n.TCP, topics)
	n.MustStop()
	n.Args = append(plain, "--raft-log-store=wal")

	free, ballast := v.Fill(), filepath.Join(v.Dir, "ballast")
	info, err := os.Stat(ballast)
	if err == nil {
		err = os.Truncate(ballast, info.Size()-left)
	}
	if err != nil {
		t.Fatal(err)
	}
	n.MustStart()
	wantStore(t, n, "boltdb", topics)
	harness.Eventually(t, harness.StartTimeout, "the member logs the reason", n.Logs("not enough disk space", 0))
	harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic=meanwhile", "")
	n.MustStop()
	free()
	n.MustStart()
	wantStore(t, n, "wal", topics+1)
}

// TestStoredNodeIDSurvivesAHostNameChange checks that a member keeps the ID in its data directory
// by default, and exits if its flags give a different ID.
func TestStoredNodeIDSurvivesAHostNameChange(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd has no ID")
	}
	t.Parallel()
	hostname, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	n := harness.NewSingleNode(t, filepath.Join(t.TempDir(), "data"))
	n.Args = slices.DeleteFunc(n.Args, func(arg string) bool {
		return strings.HasPrefix(arg, "--node-id") || strings.HasPrefix(arg, "--initial-cluster")
	})
	plain := slices.Clip(n.Args)
	n.Args = append(plain, "--node-id=earlier-host")
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "the member is ready", n.Ready)
	harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic=t", "")
	n.MustStop()
	for _, flag := range []string{"--node-id=" + hostname, "--initial-cluster=" + hostname + "=" + n.Raft} {
		if out, code := harness.RunToExit(t, n.Bin, append(plain, flag)...); code != 1 || !strings.Contains(string(out), "belongs to member earlier-host") {
			t.Errorf("%s: exit code %d, want 1 and an error that names the stored ID: %s", flag, code, out)
		}
	}
	for _, flag := range []string{"--initial-cluster=earlier-host=" + n.Raft, "--raft-address=" + harness.FreeAddr(t)} {
		n.Args = append(plain, flag)
		n.MustStart()
		wantStore(t, n, "wal", 1)
		if m, err := n.Membership(); err != nil || m.NodeID != "earlier-host" {
			t.Errorf("%s: the node ID is %q, %v; want earlier-host", flag, m.NodeID, err)
		}
		n.MustStop()
	}
}
