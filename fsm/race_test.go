package fsm

import (
	"fmt"
	"sync"
	"testing"

	"nsqraft/fsm/fsmpb"
)

// Readers run all queries while batches are applied, for the race detector. The writer registers
// each topic together with a channel, so a consistent View has both or neither.
func TestConcurrentReadersSeeConsistentViews(t *testing.T) {
	r := New()
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			var last uint64
			for {
				select {
				case <-done:
					return
				default:
				}
				v := r.View()
				if v.Index() < last {
					t.Errorf("the index decreased from %d to %d", last, v.Index())
					return
				}
				last = v.Index()
				c := v.Counts()
				got := dumpOf(v)
				if c.Registrations != 2*c.Topics || c.Channels != c.Topics || len(v.TopicNames()) != c.Topics {
					t.Errorf("half a batch is visible:\n%v", got)
					return
				}
				for _, name := range v.TopicNames() {
					memo := any(name)
					v.Topic(name).Memo().CompareAndSwap(nil, &memo)
					if got := *v.Topic(name).Memo().Load(); got != name {
						t.Errorf("topic %s holds the memo of %v", name, got)
						return
					}
				}
				snapshotOf(t, v)
			}
		})
	}

	apply := func(sequence uint64, mutations ...*fsmpb.Mutation) {
		r.Apply(sequence, 1, &fsmpb.Batch{Writer: "a", Epoch: 1, Sequence: sequence, Mutations: mutations})
	}
	apply(1, OpenSession(1, &fsmpb.Producer{BroadcastAddress: "nsqd1"}))
	for i := uint64(2); i < 1000; i++ {
		name := fmt.Sprintf("topic-%d", i%40)
		m := Register(1, name, name)
		switch i % 7 {
		case 0:
			m = DeleteTopic(name)
		case 1:
			apply(i, m, SetActive(1, i%2 == 0))
			continue
		}
		apply(i, m)
	}
	close(done)
	readers.Wait()
}
