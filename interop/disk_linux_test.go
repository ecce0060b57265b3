package interop

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"nsqraft/interop/host"
)

// noSpace is what every sentence about a full disk has in it.
const noSpace = "no space left on device"

// A volume is a small file system of a node's own.
type volume struct {
	t     testing.TB
	dir   string
	mount []string // arguments of mount
}

// newVolume mounts a file system on a folder of the test. The test is skipped if
// this machine does not let it.
func newVolume(t testing.TB, mount ...string) *volume {
	t.Helper()
	v := &volume{t: t, dir: t.TempDir(), mount: mount}
	if err := v.attach(); err != nil {
		t.Skipf("needs root and mount: %v", err)
	}
	t.Cleanup(func() { v.detach() })
	return v
}

func (v *volume) attach() error { return command("mount", append(v.mount, v.dir)...) }
func (v *volume) detach() error { return command("umount", v.dir) }

// newTmpfs is a volume of some size in memory.
func newTmpfs(t testing.TB, size string) *volume {
	t.Helper()
	return newVolume(t, "-t", "tmpfs", "-o", "size="+size, "nsqraft-test")
}

// newExt4 is a volume on a disk of its own, whose power can be cut.
func newExt4(t testing.TB) *volume {
	t.Helper()
	image := filepath.Join(memoryDir(t), "disk")
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(image, 64<<20); err != nil {
		t.Fatal(err)
	}
	if err := command("mkfs.ext4", "-q", "-F", image); err != nil {
		t.Skipf("needs mkfs.ext4: %v", err)
	}
	// The journal is written when asked, and not before: what is synced is what
	// the node had synced.
	return newVolume(t, "-t", "ext4", "-o", "loop,commit=600", image)
}

// memoryDir is a folder of the test in memory, where there is room in it: what is there
// does not wait for a disk that whatever else runs here writes to.
func memoryDir(t testing.TB) string {
	t.Helper()
	const shm, room = "/dev/shm", 1 << 30
	var stat syscall.Statfs_t
	if err := syscall.Statfs(shm, &stat); err != nil || stat.Bavail*uint64(stat.Bsize) < room {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(shm, "nsqraft-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// cutPower makes the volume forget all that was not synced, and refuse the rest.
func (v *volume) cutPower() error {
	dir, err := os.Open(v.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	const ext4Shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN
	flags := uint32(noLogFlush)
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, dir.Fd(), ext4Shutdown, uintptr(unsafe.Pointer(&flags))); errno != 0 {
		return fmt.Errorf("cut the power of %s: %w", v.dir, errno)
	}
	return nil
}

// givePower mounts the volume again after cutPower, from a copy of its disk: the one without power
// stays as it is for as long as anybody's copy of the mounts has it, as that of a story of the
// manual, and would be mounted once more.
func (v *volume) givePower() error {
	disk := v.mount[len(v.mount)-1]
	return errors.Join(v.detach(), command("cp", "--sparse=always", disk, disk+".copy"), os.Rename(disk+".copy", disk), v.attach())
}

// fill leaves no room on the volume until the returned function is called.
func (v *volume) fill() (free func()) {
	v.t.Helper()
	path := filepath.Join(v.dir, "ballast")
	f, err := os.Create(path)
	if err != nil {
		v.t.Fatal(err)
	}
	defer f.Close()
	for _, size := range []int{64 << 10, 4 << 10, 1} {
		for block := make([]byte, size); err == nil || errors.Is(err, syscall.EINTR); {
			_, err = f.Write(block)
		}
		if !errors.Is(err, syscall.ENOSPC) {
			v.t.Fatal(err)
		}
		err = nil
	}
	return func() {
		if err := os.Remove(path); err != nil {
			v.t.Error(err)
		}
	}
}

func command(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(out))
	}
	return nil
}

// TestFullDisk fills the disk of the leader, then of a follower. The others go on;
// the node says why it does not; when there is room again it is soon up to date,
// by itself or, if it has ended, when it is started again as a supervisor would.
func TestFullDisk(t *testing.T) {
	if *against != "ours" {
		t.Skip("stock nsqlookupd has no disk")
	}
	t.Parallel()
	c, volumes := startOnSmallDisks(t)
	var acknowledged []string
	var first *node
	for _, which := range []string{"leader", "follower"} {
		victim := c.leader()
		if which == "follower" {
			// One that has not said it yet: a line is not repeated within half a minute.
			victim = slices.DeleteFunc(c.without(victim), func(n *node) bool { return n == first })[0]
		}
		first = victim
		survivors := c.without(victim)
		w := startWatch(t, survivors, "/ping", false, func(answer) error { return nil })
		l := startLoad(t, "full-"+which, survivors)
		l.awaitMore(50, readyTimeout)
		begun := victim.logged()
		free := volumes[victim.id].fill()
		filled := time.Now()
		eventually(t, readyTimeout, which+" says why it cannot go on", victim.says(noSpace, begun))
		said := time.Since(filled)
		l.awaitMore(200, readyTimeout)
		ended := victim.Alive() != nil
		if ended {
			t.Logf("%s", host.Tail(victim.Log, 3))
		}
		free()
		if ended {
			victim.Kill()
			victim.start()
		}
		freed := time.Now()
		c.waitReady(victim)
		acknowledged = append(acknowledged, l.end()...)
		eventually(t, readyTimeout, "nothing acknowledged is lost", nothingLost(c.nodes, acknowledged))
		w.stop(1)
		t.Logf("disk of the %s full: it says so after %v; longest gap in %d acknowledgements %v; ended: %v; up to date %v after there was room",
			which, said.Round(time.Millisecond), len(l.topics), l.gap(filled).Round(time.Millisecond), ended, time.Since(freed).Round(time.Millisecond))
	}
}

// TestFullDisks fills the disks of all three. Nothing more is acknowledged, lookups
// go on on every node that runs, and all recover when there is room.
func TestFullDisks(t *testing.T) {
	if *against != "ours" {
		t.Skip("stock nsqlookupd has no disk")
	}
	t.Parallel()
	c, volumes := startOnSmallDisks(t)
	l := startLoad(t, "all-full", c.nodes)
	l.awaitMore(50, readyTimeout)
	var frees []func()
	for _, n := range c.nodes {
		frees = append(frees, volumes[n.id].fill())
	}
	eventually(t, readyTimeout, "acknowledgements end", func() error {
		before := l.count()
		time.Sleep(500 * time.Millisecond)
		if n := l.count() - before; n > 0 {
			return fmt.Errorf("%d more", n)
		}
		return nil
	})
	// The leader says it at the next write; another when it is elected instead.
	eventually(t, readyTimeout, "two nodes say why", func() error {
		said := 0
		for _, n := range c.nodes {
			if n.says(noSpace, 0)() == nil {
				said++
			}
		}
		if said < 2 {
			return fmt.Errorf("only %d", said)
		}
		return nil
	})
	for _, free := range frees {
		free()
	}
	freed := time.Now()
	for _, n := range c.nodes {
		if n.Alive() != nil {
			t.Logf("%s ended: %s", n.id, host.Tail(n.Log, 2))
			n.Kill()
			n.start()
		}
	}
	c.waitReady(c.nodes...)
	l.awaitMore(50, readyTimeout)
	t.Logf("all disks full: acknowledgements again %v after there was room", time.Since(freed).Round(time.Millisecond))
	acknowledged := l.end()
	eventually(t, readyTimeout, "nothing acknowledged is lost", nothingLost(c.nodes, acknowledged))
}

// startOnSmallDisks starts a cluster of which each member has a file system of its own, by node id.
func startOnSmallDisks(t *testing.T) (c *cluster, volumes map[string]*volume) {
	t.Helper()
	volumes = make(map[string]*volume)
	c = newCluster(t, func(id string) string {
		volumes[id] = newTmpfs(t, "24m")
		return volumes[id].dir
	})
	for _, n := range c.nodes {
		n.start()
	}
	c.waitReady(c.nodes...)
	return c, volumes
}

// TestRecoverWithoutRoom asks the last of three to go on alone while its disk is full: it refuses, and
// answers lookups as before, until there is room.
func TestRecoverWithoutRoom(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	c, volumes := startOnSmallDisks(t)
	last := c.nodes[0]
	mustSend(t, "POST", last.http, "/topic/create?topic=orders", "")
	c.nodes[1].Kill()
	c.nodes[2].Kill()
	free := volumes[last.id].fill()
	recover := func() (code int, said string) {
		code, stdout, stderr := nsqctl(t, []string{last.http}, "cluster", "recover", "--yes")
		return code, stdout + stderr
	}
	if code, said := recover(); code != 1 || !strings.Contains(said, "NO_ROOM: not enough disk space for a snapshot") || !strings.Contains(said, "free disk space in that member's --data-path") {
		t.Errorf("without room: code %d\n%s", code, said)
	}
	if a, err := request("GET", last.http, "/lookup?topic=orders", ""); err != nil || a.status != http.StatusOK {
		t.Errorf("a lookup after that: %v, %v", a, err)
	}
	free()
	if code, said := recover(); code != 0 {
		t.Errorf("with room: code %d\n%s", code, said)
	}
}

// TestPowerCut cuts the power of all three machines under load: what had not been
// synced is gone. Nothing acknowledged may be among it. The same nodes without sync
// are the check on the check: they must be seen to lose acknowledged topics.
func TestPowerCut(t *testing.T) {
	if *against != "ours" {
		t.Skip("stock nsqlookupd has no disk")
	}
	t.Parallel()
	volumes := make(map[string]*volume)
	c := newCluster(t, func(id string) string {
		volumes[id] = newExt4(t)
		return filepath.Join(volumes[id].dir, "data")
	})
	for _, n := range c.nodes {
		n.start()
	}
	c.waitReady(c.nodes...)
	var acknowledged []string
	for round := range 2 {
		topics := cutUnderLoad(t, c, volumes, fmt.Sprint("cut-", round))
		begun := time.Now()
		for _, n := range c.nodes {
			n.start()
		}
		c.waitReady(c.nodes...)
		acknowledged = append(acknowledged, topics...)
		eventually(t, readyTimeout, "nothing acknowledged is lost", nothingLost(c.nodes, acknowledged))
		t.Logf("power cut: none of %d acknowledged topics lost; ready again after %v", len(acknowledged), time.Since(begun).Round(time.Millisecond))
	}

	// From here on without sync.
	for _, n := range c.nodes {
		n.stop()
		synced := n.Args
		n.Bin, n.Args = os.Args[0], append([]string{withoutSync, n.Bin}, synced...)
		n.start()
	}
	c.waitReady(c.nodes...)
	for try := range controlTries {
		topics := cutUnderLoad(t, c, volumes, fmt.Sprint("unsynced-", try))
		for _, n := range c.nodes {
			n.start()
		}
		lost, noticed := 0, false
		eventually(t, readyTimeout, "it shows what was lost", func() error {
			for _, n := range c.nodes {
				if err := n.Alive(); err != nil && strings.Contains(err.Error(), "this member has applied") {
					noticed = true
					return nil
				}
			}
			missing, err := lostAt(c.nodes[0], topics)
			lost = len(missing)
			return err
		})
		t.Logf("power cut without sync: %d of %d acknowledged topics lost; a node has noticed: %v", lost, len(topics), noticed)
		if lost > 0 || noticed {
			return
		}
	}
	t.Error("nodes that do not sync lost nothing: the cut cuts nothing")
}

// controlTries is how often something that does not sync has its power cut until it loses
// what was acknowledged: the system may have written just then all that there was.
const controlTries = 5

// cutUnderLoad cuts the power of all nodes while topics are created, and gives it
// back; the nodes are down afterwards. It returns the acknowledged topics.
func cutUnderLoad(t *testing.T, c *cluster, volumes map[string]*volume, name string) []string {
	t.Helper()
	l := startLoad(t, name, c.nodes)
	l.awaitMore(300, readyTimeout)
	for _, n := range c.nodes {
		n.halt()
	}
	for _, n := range c.nodes {
		if err := volumes[n.id].cutPower(); err != nil {
			t.Skipf("needs ext4: %v", err)
		}
	}
	for _, n := range c.nodes {
		n.Kill()
	}
	topics := l.end()
	for _, n := range c.nodes {
		if err := volumes[n.id].givePower(); err != nil {
			t.Fatal(err)
		}
	}
	return topics
}

// TestAFullDiskIsFreedOfWhatWasRead fills the disk of an nsqd on which one topic has messages that
// all have been finished: another one gets their room.
func TestAFullDiskIsFreedOfWhatWasRead(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	v := newTmpfs(t, "16m")
	d := startNSQDWith(t, "ours", []string{"--data-path=" + v.dir, "--mem-queue-size=0"})
	d.createTopic("read")
	d.createChannel("read", "c")
	const messages = 100
	for i := range messages {
		d.publish("read", fmt.Sprint(i)+strings.Repeat("x", 100<<10))
	}
	if got := consume(t, d.tcp, "read", "c", messages, seenTimeout); len(got) != messages {
		t.Fatalf("%d of %d messages came", len(got), messages)
	}
	awaitDrained(t, d, "read", "c")
	eventually(t, seenTimeout, "its positions say so, and are not written again", func() error {
		meta, err := os.ReadFile(filepath.Join(v.dir, "read:c.diskqueue.meta.dat"))
		if err == nil && !strings.HasPrefix(string(meta), "0\n") {
			err = fmt.Errorf("they are %q", meta)
		}
		return err
	})
	v.fill()
	eventually(t, seenTimeout, "another topic has room", func() error {
		a, err := request("POST", d.http, "/pub?topic=other", "message")
		if err == nil && a.status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", a.status, a.body)
		}
		return err
	})
}
