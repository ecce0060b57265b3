package interop

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// free returns how many bytes of the volume nobody has.
func (v *volume) free() int64 {
	v.t.Helper()
	var stat syscall.Statfs_t
	if err := syscall.Statfs(v.dir, &stat); err != nil {
		v.t.Fatal(err)
	}
	return int64(stat.Bavail) * int64(stat.Frsize)
}

// registerMany registers so many topics with long names at addr. It does not wait for each
// answer before the next command; what is not answered in time is told again.
func registerMany(t *testing.T, addr string, topics int) {
	t.Helper()
	done := 0
	eventually(t, 2*time.Minute, "all topics are registered", func() error {
		conn, err := net.DialTimeout("tcp", addr, commandTimeout)
		if err != nil {
			return err
		}
		defer conn.Close()
		r := &registrar{conn: conn}
		if _, err := r.exchange(magic + string(identify(peer("many")))); err != nil {
			return err
		}
		for done < topics {
			const each = 200
			var commands bytes.Buffer
			for i := range each {
				fmt.Fprintf(&commands, "REGISTER %s-%06d\n", strings.Repeat("long", 13), done+i)
			}
			conn.SetDeadline(time.Now().Add(startTimeout))
			if _, err := conn.Write(commands.Bytes()); err != nil {
				return err
			}
			for range each {
				if _, err := readFrame(conn); err != nil {
					return fmt.Errorf("after %d topics: %w", done, err)
				}
			}
			done += each
		}
		return nil
	})
}

// TestSnapshotWithoutRoom asks a node for a snapshot that does not fit on its disk. It takes
// no room for it, so that registrations go on, and writes it when there is room.
func TestSnapshotWithoutRoom(t *testing.T) {
	if *against != "ours" {
		t.Skip("stock nsqlookupd has no disk")
	}
	t.Parallel()
	const topics, left = 40000, 2 << 20 // of which a snapshot takes some 3 MiB
	v := newTmpfs(t, "64m")
	n := newAlone(t, filepath.Join(v.dir, "data"))
	n.start()
	eventually(t, readyTimeout, "ready", n.ready)
	registerMany(t, n.tcp, topics)

	free := v.fill()
	ballast := filepath.Join(v.dir, "ballast")
	info, err := os.Stat(ballast)
	if err == nil {
		err = os.Truncate(ballast, info.Size()-left)
	}
	if err != nil {
		t.Fatal(err)
	}
	before := v.free()
	for range 2 {
		a, err := snapshot(n.http)
		if err != nil || a.status != 500 || !bytes.Contains(a.body, []byte("not enough disk space for a snapshot")) {
			t.Errorf("a snapshot without room: %d %s %v, want 500 that says so", a.status, a.body, err)
		}
	}
	if lost := before - v.free(); lost > left/4 {
		t.Errorf("a snapshot that did not fit keeps %d of %d bytes", lost, before)
	}
	for i := range 20 {
		mustSend(t, "POST", n.http, fmt.Sprint("/topic/create?topic=meanwhile-", i), "")
	}
	free()
	mustSnapshot(t, n.http)
	n.Kill()
	n.start()
	eventually(t, readyTimeout, "ready again", n.ready)
	if known, err := names(n.http, "/topics"); err != nil || len(known) != topics+20 {
		t.Errorf("%d topics after a restart, want %d; %v", len(known), topics+20, err)
	}
}
