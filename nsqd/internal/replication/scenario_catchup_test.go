package replication

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"
)

// largeBody is the size in bytes of the messages in the tests of a catch-up.
const largeBody = 32 << 10

// largeBacklog pads the messages of all snapshots to largeBody.
type largeBacklog struct{ Queues }

func (q largeBacklog) Snapshot(queue string, newestFirst bool) Cursor {
	return paddingCursor{q.Queues.Snapshot(queue, newestFirst)}
}

type paddingCursor struct{ Cursor }

func (c paddingCursor) Next() ([]Batch, error) {
	batches, err := c.Cursor.Next()
	for i, b := range batches {
		batches[i] = unpackBatch(b)[0].padded(largeBody, b.Queues...)
	}
	return batches, err
}

// beginCatchUp returns a's link as soon as it starts to send a backlog of large messages.
func (s *scenario) beginCatchUp(messages int) *Link {
	p := s.a.process.primary
	s.shutDown(s.b)
	s.fill(s.a, messages)
	p.o.Queues = largeBacklog{p.o.Queues}
	s.boot(s.b)

	for end := s.now.Add(time.Minute); p.main == nil || p.main.phase != scanning; s.advance(time.Millisecond) {
		if s.now.After(end) {
			s.t.Fatalf("the catch-up did not begin:%s", s.describe())
		}
	}
	return p.main
}

// carryOneRequest stands for a link that is the bottleneck: the scan does all that it may, and then only the
// oldest request is answered.
func carryOneRequest(l *Link) {
	for l.Work() {
	}
	l.Next()
	response := make([]byte, responseHeader)
	binary.BigEndian.PutUint64(response, l.out.sent[0].number)
	l.Receive(response)
}

func TestCatchUpAndPublishesShareASaturatedLink(t *testing.T) {
	const backlog = 600
	for _, publishers := range []int{48, 128, 512} {
		t.Run(fmt.Sprint(publishers, " publishers"), func(t *testing.T) {
			s := newSyncingScenario(t, DefaultSegmentSize)
			l, a := s.beginCatchUp(backlog), s.a.process

			var pending []Receipt
			acknowledged := 0
			for l.phase == scanning {
				for len(pending) < publishers {
					batch := simMessage{id: a.queues.newID()}.padded(largeBody, simChannels...)
					pending = append(pending, a.primary.Append([]Batch{batch}))
				}
				carryOneRequest(l)
				pending = slices.DeleteFunc(pending, answered)
				acknowledged += publishers - len(pending)
				if acknowledged > 7*backlog/2 {
					t.Fatalf("after %d publishes, the backlog of %d messages is not sent yet", acknowledged, backlog)
				}
			}

			if l.Ended() || acknowledged < backlog {
				t.Errorf("%d publishes were acknowledged during the catch-up, want at least %d:%s", acknowledged, backlog, s.describe())
			}
		})
	}
}
