//go:build invariants

package queue

import (
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// The second process does not know that the fsync of the rewrite has failed.
func TestMessageKeepsItsSyncedRecordAfterAFailedRewriteAndARestart(t *testing.T) {
	simulate(t, func(t *testing.T) {
		host := newDiskRig(t, seeded.Rand(t, 1, 2), unsyncedWith(0))
		deliver := func() {
			t.Helper()
			r := newDeliveryRig(host.lab, 10)
			time.Sleep(100 * time.Millisecond)
			if got := r.co.Take(nil); len(got) != 1 {
				t.Fatalf("the channel delivered %d messages, want 1", len(got))
			}
			time.Sleep(host.opts.SyncTimeout + 500*time.Millisecond) // the positions are written
		}
		host.wantResponse("POST /topic/create?topic=t", "200")
		host.wantResponse("POST /channel/create?topic=t&channel=c", "200")
		body := strings.Repeat("x", 10_000)
		host.Publish("t", body)
		deliver()

		host.disk.SetCondition(simdisk.LosingWrites)
		host.Close() // rewrites the message with its attempt
		host.disk.SetCondition(simdisk.Working)
		host.start(t, unsyncedWith(0))
		deliver()

		host.losePower()
		if got := host.bodies("t", "c"); !slices.Equal(got, []string{body}) {
			t.Errorf("after the power failure, the channel has %d messages, want the published one", len(got))
		}
	})
}

// After a crash, a topic passes messages again that its channel already has.
func TestMessageThatIsFinishedAndBorrowedDuringItsRewriteIsIndexedOnce(t *testing.T) {
	inLab(t, unsyncedWith(0), func(l *lab) {
		r := newDeliveryRigOf(l, "t", "c", 1)
		c, b := r.c, &r.c.backlog
		l.Publish("t", "repeated")
		r.sleep(time.Second)
		d := r.co.Take(nil)[0]

		c.mu.Lock()
		b.acquireDiskUnlocking()
		stuck, tail := []*Message{b.known[d.ID]}, b.store.queue.Tail()
		rewrites := b.cloneForDiskLocked(stuck, c.deferralDeadlineLocked)
		written := c.rewriteUnlocking(singles(rewrites))
		c.mu.Unlock()

		r.fin(d)
		c.topic.mu.Lock()
		c.topic.lendLocked([]*Channel{c}, singles([]*Message{{ID: d.ID, Body: []byte("repeated")}}))
		c.topic.mu.Unlock()

		c.mu.Lock()
		b.markRewrittenLocked(stuck, rewrites[:written], tail)
		b.releaseDiskLocked()
		indexed := b.known[d.ID]
		c.mu.Unlock()
		if !indexed.borrowed {
			t.Fatal("the finished message has replaced the borrowed one in the index")
		}

		r.consume(10, r.fin)
		l.Publish("t", "next")
		r.sleep(time.Second)
		r.expectCounts(1, 0)
	})
}

func TestListingOmitsDeletedMessageWhoseRecordIsReadMeanwhile(t *testing.T) {
	inLab(t, unsyncedWith(0), func(l *lab) {
		r := newDeliveryRigOf(l, "t", "c", 10)
		l.Publish("t", "first", "deleted", "last")
		r.sleep(time.Second)
		query := PageQuery{Limit: 10, MaxBody: 10, Deadline: time.Now().Add(time.Hour)}
		before, err := r.c.Ref().Page(query)
		r.check(err)
		_, err = r.c.change(t.Context(), []MessageID{MessageID([]byte(before.Messages[1].ID))}, r.c.deletion())
		r.check(err)

		query.selects = func(*WaitingMessage) bool {
			r.co.Take(nil)
			return true
		}
		after, err := r.c.Ref().Page(query)
		r.check(err)

		var got []string
		for _, m := range after.Messages {
			got = append(got, string(m.Body))
		}
		if want := []string{"first", "last"}; !slices.Equal(got, want) {
			t.Errorf("the listing has %q, want %q", got, want)
		}
	})
}
