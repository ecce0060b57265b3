package replica

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/peerpb"
)

// fakeLog is the leader's log as a writer sees it. The test controls the outcome of each attempt.
type fakeLog struct {
	registry *fsm.Registry
	index    uint64
	leader   atomic.Bool
	changed  broadcast
	batches  []*fsmpb.Batch                        // the received batches, in order
	on       func(attempt int, apply func()) error // decides each attempt; nil applies it
	takes    time.Duration                         // the duration of a commit
}

func (l *fakeLog) commit(ctx context.Context, data []byte, _ *peerpb.Fence) (fsm.Outcome, error) {
	b, err := fsm.Decode(data)
	if err != nil {
		return fsm.Outcome{}, ErrRejected
	}
	l.batches = append(l.batches, b)
	sleep(ctx, l.takes)
	if ctx.Err() != nil {
		return fsm.Outcome{}, ErrUnknown
	}
	var out fsm.Outcome
	apply := func() {
		l.index++
		out = l.registry.Apply(l.index, 1, b)
	}
	if l.on == nil {
		apply()
		return out, nil
	}
	err = l.on(len(l.batches), apply)
	return out, err
}

func (l *fakeLog) lead(is bool) {
	l.leader.Store(is)
	l.changed.notify()
}

// withWriter runs scenario in a synctest bubble, with a writer that has begun its epoch.
func withWriter(t *testing.T, scenario func(t *testing.T, w *writer, l *fakeLog)) {
	synctest.Test(t, func(t *testing.T) {
		l := &fakeLog{registry: fsm.New()}
		l.leader.Store(true)
		w := newWriter("n1", 100, l.commit, hclog.NewNullLogger())
		w.now, w.onFenced = time.Now, func() {}
		w.leader = func() (bool, <-chan struct{}) { c := l.changed.wait(); return l.leader.Load(), c }
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); w.run(ctx) }()
		synctest.Wait()
		scenario(t, w, l)
		cancel()
		<-done
	})
}

func submit(ctx context.Context, w *writer, topic string) *Proposal {
	p := NewProposal(ctx, fsm.CreateTopic(topic))
	w.submit(p)
	return p
}

func topics(b *fsmpb.Batch) (names []string) {
	for _, m := range b.Mutations {
		names = append(names, m.GetCreateTopic().GetTopic())
	}
	return names
}

func TestWriterBatchesProposalsWhileABatchIsInFlight(t *testing.T) {
	withWriter(t, func(t *testing.T, w *writer, l *fakeLog) {
		release := make(chan struct{})
		l.on = func(_ int, apply func()) error { <-release; apply(); return nil }
		first := submit(t.Context(), w, "a")
		synctest.Wait()
		second, third := submit(t.Context(), w, "b"), submit(t.Context(), w, "c")
		close(release)
		for _, p := range []*Proposal{first, second, third} {
			if r, err := p.Wait(); r != fsm.ResultOK || err != nil {
				t.Errorf("got %v, %v, want ok", r, err)
			}
		}
		if len(l.batches) != 3 { // the first is the empty batch that begins the epoch
			t.Fatalf("%d batches, want 3", len(l.batches))
		}
		if got := topics(l.batches[2]); !slices.Equal(got, []string{"b", "c"}) {
			t.Errorf("second batch holds %v, want b and c", got)
		}
		if w.acked.Load() != l.index {
			t.Errorf("acked %d, want %d", w.acked.Load(), l.index)
		}
	})
}

func TestWriterResendsABatchWithAnUnknownOutcomeUnchanged(t *testing.T) {
	for name, committed := range map[string]bool{"committed": true, "lost": false} {
		t.Run(name, func(t *testing.T) {
			withWriter(t, func(t *testing.T, w *writer, l *fakeLog) {
				l.on = func(attempt int, apply func()) error {
					if attempt == 2 {
						if committed {
							apply()
						}
						return ErrUnknown
					}
					apply()
					return nil
				}
				if r, err := submit(t.Context(), w, "a").Wait(); r != fsm.ResultOK || err != nil {
					t.Errorf("got %v, %v, want ok", r, err)
				}
				if len(l.batches) != 3 || l.batches[1].Sequence != l.batches[2].Sequence {
					t.Fatalf("batches %v, want the same one twice", l.batches)
				}
				if got := l.registry.View().Lives()[0].Sequence; got != 2 {
					t.Errorf("the registry has sequence %d, want 2", got)
				}
			})
		})
	}
}

func TestWriterExtendsItsTimeoutForASlowLog(t *testing.T) {
	withWriter(t, func(t *testing.T, w *writer, l *fakeLog) {
		l.takes = 3 * time.Second
		for i, want := range []int{3, 1} { // the first batch has timeouts of 1, 2 and 4 s
			before := len(l.batches)
			if _, err := submit(t.Context(), w, "orders").Wait(); err != nil {
				t.Error(err)
			}
			if got := len(l.batches) - before; got != want {
				t.Errorf("batch %d took %d attempts, want %d", i+1, got, want)
			}
		}
	})
}

func TestWriterWithoutALeaderSendsNothingAndReturnsUnavailable(t *testing.T) {
	withWriter(t, func(t *testing.T, w *writer, l *fakeLog) {
		l.lead(false)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		given := submit(ctx, w, "given-up")
		kept := submit(t.Context(), w, "kept")
		if _, err := given.Wait(); !errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v, want ErrUnavailable", err)
		}
		l.lead(true)
		if _, err := kept.Wait(); err != nil {
			t.Errorf("got %v, want ok", err)
		}
		if got := l.registry.View().TopicNames(); !slices.Equal(got, []string{"kept"}) {
			t.Errorf("topics %v, want only kept", got)
		}
	})
}

func TestWriterDropsCancelledProposalsFromABatchThatReachedNoLeader(t *testing.T) {
	withWriter(t, func(t *testing.T, w *writer, l *fakeLog) {
		ctx, cancel := context.WithTimeout(t.Context(), 102*time.Millisecond) // does not coincide with a retry
		defer cancel()
		l.on = func(_ int, apply func()) error {
			if ctx.Err() == nil {
				return ErrNotLeader
			}
			apply()
			return nil
		}
		given, kept := submit(ctx, w, "given-up"), submit(t.Context(), w, "kept")
		if _, err := given.Wait(); !errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrUnknown) {
			t.Errorf("got %v, want an error", err)
		}
		if _, err := kept.Wait(); err != nil {
			t.Errorf("got %v, want ok", err)
		}
		if got := l.registry.View().TopicNames(); !slices.Equal(got, []string{"kept"}) {
			t.Errorf("topics %v, want only kept", got)
		}
		if got := l.registry.View().Lives()[0].Sequence; got != 2 {
			t.Errorf("sequence %d after one batch, want 2", got)
		}
	})
}

func TestWriterReturnsUnknownIfALeaderMayHaveTheBatch(t *testing.T) {
	withWriter(t, func(t *testing.T, w *writer, l *fakeLog) {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		var silent atomic.Bool
		silent.Store(true)
		l.on = func(_ int, apply func()) error {
			if silent.Load() {
				return ErrUnknown
			}
			apply()
			return nil
		}
		p := submit(ctx, w, "a")
		if _, err := p.Wait(); !errors.Is(err, ErrUnknown) {
			t.Errorf("got %v, want ErrUnknown", err)
		}
		silent.Store(false)
		<-p.done // the writer still resolves the proposal
		if got := l.registry.View().TopicNames(); !slices.Equal(got, []string{"a"}) {
			t.Errorf("topics %v, want a", got)
		}
	})
}

func TestFencedWriterClosesItsSessionsAndBeginsANewEpoch(t *testing.T) {
	withWriter(t, func(t *testing.T, w *writer, l *fakeLog) {
		closed := 0
		w.onFenced = func() { closed++ }
		l.index++
		l.registry.Apply(l.index, 1, &fsmpb.Batch{Writer: "n1", Epoch: 500, Sequence: 1}) // another incarnation of n1
		if _, err := submit(t.Context(), w, "a").Wait(); !errors.Is(err, ErrUnknown) {
			t.Errorf("got %v, want ErrUnknown", err)
		}
		if r, err := submit(t.Context(), w, "b").Wait(); r != fsm.ResultOK || err != nil {
			t.Errorf("the next proposal: %v, %v, want ok", r, err)
		}
		if closed != 1 || w.epoch.Load() != 501 {
			t.Errorf("sessions closed %d times, epoch %d; want once, 501", closed, w.epoch.Load())
		}
	})
}

func TestWriterContinuesAfterARejectedBatch(t *testing.T) {
	for name, first := range map[string]error{"rejected immediately": ErrRejected, "rejected by the next leader": ErrUnknown} {
		t.Run(name, func(t *testing.T) {
			withWriter(t, func(t *testing.T, w *writer, l *fakeLog) {
				closed := 0
				w.onFenced = func() { closed++ }
				l.on = func(attempt int, apply func()) error {
					switch attempt {
					case 2:
						return first
					case 3:
						if first != ErrRejected {
							return ErrRejected
						}
					}
					apply()
					return nil
				}
				want, fences := ErrUnavailable, 0
				if first == ErrUnknown { // the first leader may have the batch, so the epoch cannot continue
					want, fences = ErrUnknown, 1
				}
				if _, err := submit(t.Context(), w, "bad").Wait(); !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
				if r, err := submit(t.Context(), w, "good").Wait(); r != fsm.ResultOK || err != nil {
					t.Errorf("the next proposal: %v, %v, want ok", r, err)
				}
				if closed != fences {
					t.Errorf("sessions were closed %d times, want %d", closed, fences)
				}
			})
		})
	}
}

func TestWriterLimitsItsQueueAndItsBatches(t *testing.T) {
	withWriter(t, func(t *testing.T, w *writer, l *fakeLog) {
		l.lead(false)
		var last *Proposal
		for range maxQueued + 10 {
			last = submit(t.Context(), w, "a")
		}
		if _, err := last.Wait(); !errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v, want ErrUnavailable", err)
		}
		l.lead(true)
		synctest.Wait()
		for _, b := range l.batches {
			if len(b.Mutations) > maxBatchMutations {
				t.Errorf("a batch has %d mutations, want at most %d", len(b.Mutations), maxBatchMutations)
			}
		}
	})
}
