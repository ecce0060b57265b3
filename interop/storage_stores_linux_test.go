package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// wantStore checks by the files which log store n uses, and that n serves that many topics.
func wantStore(t *testing.T, n *node, store string, topics int) {
	t.Helper()
	eventually(t, readyTimeout, fmt.Sprintf("%s serves %d topics", n.id, topics), func() error {
		known, err := names(n.http, "/topics?consistent=true")
		if err == nil && len(known) != topics {
			err = fmt.Errorf("it has %d", len(known))
		}
		return err
	})
	if _, err := os.Stat(filepath.Join(n.data, "log")); (err == nil) != (store == "wal") {
		t.Fatalf("%s does not use %s; its WAL directory: %v", n.id, store, err)
	}
}

// A cluster changes its log store member by member, each time after kill -9.
func TestRollingLogStoreChange(t *testing.T) {
	if *against != "ours" {
		t.Skip("stock nsqlookupd has no log")
	}
	t.Parallel()
	c, topics := startCluster(t, "--raft-log-store=boltdb"), 0
	for _, store := range []string{"boltdb", "wal", "boltdb"} {
		for _, n := range c.nodes {
			topics++
			mustSend(t, "POST", n.http, fmt.Sprint("/topic/create?topic=t", topics), "")
			n.Kill()
			n.Args[len(n.Args)-1] = "--raft-log-store=" + store
			n.start()
			c.waitReady(c.nodes...)
			wantStore(t, n, store, topics)
		}
	}
	eventually(t, readyTimeout, "the members agree", c.agree)
}

func TestMigrationWithoutDiskSpace(t *testing.T) {
	if *against != "ours" {
		t.Skip("stock nsqlookupd has no log")
	}
	t.Parallel()
	const topics, left = 4000, 200 << 10
	v := newTmpfs(t, "16m")
	n := newAlone(t, filepath.Join(v.dir, "data"))
	n.start()
	eventually(t, readyTimeout, "ready", n.ready)
	registerMany(t, n.tcp, topics)
	n.stop()
	if out, code := runToEnd(t, n.Bin, "--revert-data-path="+n.data); code != 0 {
		t.Fatalf("%s", out)
	}
	n.start()
	eventually(t, readyTimeout, "the next start may migrate", func() error {
		id, err := os.ReadFile(filepath.Join(n.data, "identity.json"))
		if err == nil && !strings.Contains(string(id), "may_move") {
			err = fmt.Errorf("its identity is %s", id)
		}
		return err
	})
	n.stop()

	free, ballast := v.fill(), filepath.Join(v.dir, "ballast")
	info, err := os.Stat(ballast)
	if err == nil {
		err = os.Truncate(ballast, info.Size()-left)
	}
	if err != nil {
		t.Fatal(err)
	}
	n.start()
	wantStore(t, n, "boltdb", topics)
	eventually(t, startTimeout, "it logs the reason", n.says("not enough disk space", 0))
	mustSend(t, "POST", n.http, "/topic/create?topic=meanwhile", "")
	n.stop()
	free()
	n.start()
	wantStore(t, n, "wal", topics+1)
}

// A member that was named after an earlier host keeps its ID, unless it is told to be another.
func TestStoredNodeID(t *testing.T) {
	if *against != "ours" {
		t.Skip("stock nsqlookupd has no ID")
	}
	t.Parallel()
	hostname, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	n := newAlone(t, filepath.Join(t.TempDir(), "data"))
	n.Args = slices.DeleteFunc(n.Args, func(arg string) bool {
		return strings.HasPrefix(arg, "--node-id") || strings.HasPrefix(arg, "--initial-cluster")
	})
	plain := slices.Clip(n.Args)
	n.Args = append(plain, "--node-id=earlier-host")
	n.start()
	eventually(t, readyTimeout, "ready", n.ready)
	mustSend(t, "POST", n.http, "/topic/create?topic=t", "")
	n.stop()
	for _, flag := range []string{"--node-id=" + hostname, "--initial-cluster=" + hostname + "=" + n.raft} {
		if out, code := runToEnd(t, n.Bin, append(plain, flag)...); code != 1 || !strings.Contains(string(out), "belongs to member earlier-host") {
			t.Errorf("%s: exit code %d: %s", flag, code, out)
		}
	}
	for _, flag := range []string{"--initial-cluster=earlier-host=" + n.raft, "--raft-address=" + freeAddr(t)} {
		n.Args = append(plain, flag)
		n.start()
		wantStore(t, n, "wal", 1)
		if m, err := n.membership(); err != nil || m.NodeID != "earlier-host" {
			t.Errorf("%s: it is %q, %v", flag, m.NodeID, err)
		}
		n.stop()
	}
}
