package queue

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// loseWrites redirects the open file at path to /dev/null. Its writes then succeed and vanish, and
// its fsync fails.
func loseWrites(t testing.TB, path string) {
	t.Helper()
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if target, _ := os.Readlink(link); target == path {
			fd, _ := strconv.Atoi(filepath.Base(link))
			if err := syscall.Dup3(int(null.Fd()), fd, syscall.O_CLOEXEC); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatalf("%s is not open", path)
}

func TestTopicKeepsMessagesThatAChannelFailedToSync(t *testing.T) {
	inLabOn(t, datadir.OS, unsyncedWith(0), func(l *lab) {
		r := newDeliveryRig(l, 0)
		l.Publish("t", "first")
		r.check(r.c.topic.SetPaused(true))
		l.Publish("t", "a", "b")
		dir, err := filepath.EvalSymlinks(l.opts.DataPath)
		r.check(err)
		loseWrites(t, filepath.Join(dir, "t:c.diskqueue.000000.dat"))
		r.check(r.c.topic.SetPaused(false))
		r.sleep(time.Minute)
		l.Publish("t", "later") // its successful fsync must not hide the failure
		r.sleep(time.Minute)

		got := l.killed().bodies("t", "c")
		slices.Sort(got)
		if !slices.Equal(got, []string{"a", "b", "first", "later"}) {
			t.Errorf("delivered after a crash: %q, want a, b, first and later", got)
		}
		r.check(r.c.Empty()) // lets the topic close without an error
	})
}

func TestTopicKeepsMessagesOfAChannelThatMetadataDoesNotList(t *testing.T) {
	inLab(t, unsyncedWith(0), func(l *lab) {
		l.Publish("t", "a", "b")
		obstacle := filepath.Join(l.opts.DataPath, "nsqd.dat")
		saved, err := os.ReadFile(obstacle)
		if err != nil {
			t.Fatal(err)
		}
		os.Remove(obstacle)
		os.Mkdir(obstacle, 0o700) // cannot be replaced by a file
		r := newDeliveryRig(l, 0)
		r.sleep(time.Minute + time.Millisecond)
		r.check(os.Remove(obstacle))
		r.check(os.WriteFile(obstacle, saved, 0o600))
		if got := l.killed().FindTopic("t").backlogDepth(); got != 2 {
			t.Errorf("after a crash, the topic has %d messages, want 2", got)
		}

		time.Sleep(time.Minute)
		synctest.Wait()
		after := l.killed()
		if topic, channel := after.FindTopic("t").backlogDepth(), after.Channel("t", "c").Depth; topic != 0 || channel != 2 {
			t.Errorf("once nsqd.dat is written, a crash leaves %d messages in the topic and %d in the channel, want 0 and 2", topic, channel)
		}
	})
}

func TestFailingChannelDoesNotRepeatMessagesInTheOthers(t *testing.T) {
	inLab(t, unsyncedWith(0), func(l *lab) {
		r := newDeliveryRig(l, 0)
		_, err := r.c.topic.Channel("failing")
		r.check(err)
		r.check(r.c.topic.SetPaused(true))
		l.Publish("t", "a", "b")
		obstacle := filepath.Join(l.opts.DataPath, "t:failing.diskqueue.meta.dat")
		r.check(os.Mkdir(obstacle, 0o700))
		r.check(r.c.topic.SetPaused(false))
		r.sleep(10 * time.Second)
		if r.c.backlog.onDisk() != 2 {
			t.Errorf("the working channel has %d messages, want 2", r.c.backlog.onDisk())
		}
		r.check(os.RemoveAll(obstacle))
		r.sleep(time.Minute)
		after := l.killed()
		for _, name := range []string{"c", "failing"} {
			if got := after.bodies("t", name); !slices.Equal(got, []string{"a", "b"}) {
				t.Errorf("channel %s delivered %q, want a and b", name, got)
			}
		}
	})
}
