package diskqueue

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// pass puts and reads n messages of 100 KB, and releases all held messages but the last.
func pass(t *testing.T, q *Queue, n int) {
	t.Helper()
	for range n {
		mustPut(t, q, strings.Repeat("x", 100_000))
		q.Release(1)
		drain(t, q)
		synctest.Wait()
	}
}

func TestPeriodicSyncFreesReleasedMessagesWithoutMoreFileSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const periods, each = 8, 12
		q, d, dir := openFaulty(t, Options{SyncTimeout: time.Second})
		for range periods {
			pass(t, q, each)
			time.Sleep(time.Second)
			synctest.Wait()
			if used := d.used(); used > (each+1)*100_000 {
				t.Fatalf("the files have %d bytes, want only the messages of one period", used)
			}
		}
		if d.syncs > 2*periods {
			t.Errorf("%d files were synced in %d periods, want one segment and the positions in each", d.syncs, periods)
		}
		time.Sleep(time.Minute)
		if depth := mustOpen(t, crash(t, dir), Options{}).Depth(); depth != 1 {
			t.Errorf("after a crash, the depth is %d, want the held message", depth)
		}
		q.Release(1)
		time.Sleep(3 * time.Second)
		if used := d.used(); used > maxMeta {
			t.Errorf("the drained queue has %d bytes", used)
		}
	})
}

func TestIdleQueueFreesTheReleasedMessagesOfAnEarlierProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, d, dir := openFaulty(t, Options{})
		pass(t, q, 12)
		q.Release(1)
		must(t, q.Close())
		mustOpen(t, dir, Options{SyncTimeout: 2 * time.Second})
		time.Sleep(time.Minute)
		if used := d.used(); used > maxMeta {
			t.Errorf("the drained queue has %d bytes", used)
		}
	})
}

func TestBudgetDoesNotRepeatAFailedRoundAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var budget Budget
		budget.SetLimit(0)
		refusals := make(chan error, 1)
		refusals <- syscall.EIO
		close(refusals)
		q, d, _ := openFaulty(t, Options{MaxBytesPerFile: 1 << 20, SyncTimeout: 2 * time.Second, Budget: &budget, MayLetGo: func() error { return <-refusals }})
		pass(t, q, 10)
		if used := d.used(); used < 1_000_000 {
			t.Errorf("after the refusal, the files have %d bytes, want all messages", used)
		}
		time.Sleep(time.Minute)
		pass(t, q, 10)
		if used := d.used(); used > 300_000 {
			t.Errorf("after the next round, the files have %d bytes, want at most two messages", used)
		}
	})
}
