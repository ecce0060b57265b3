package harness

import (
	"errors"
	"fmt"
	"net/http"
	"sync"
	"syscall"
	"testing"
	"time"
)

// A Watch repeatedly sends the same request to nsqlookupds and records every wrong response.
type Watch struct {
	t    testing.TB
	quit chan struct{}
	once sync.Once
	wg   sync.WaitGroup

	mu      sync.Mutex
	asked   map[string]int
	judged  map[string]int // requests per node, excluding permitted connection refusals
	slowest time.Duration
	wrong   []string
}

// watchEvery is the interval between requests to one node. It is short enough to detect a gap of a
// few milliseconds, and long enough not to overload two cores.
const watchEvery = 5 * time.Millisecond

// hangs is the latency above which a response counts as wrong.
const hangs = 3 * time.Second

// MaxWrong is the maximum number of wrong responses that a failing test prints.
const MaxWrong = 10

// StartWatch starts polling target on each of nodes. judge returns an error for a wrong response. A
// failed or slow request also counts as wrong. If mayBeDown is set, refused connections to a node
// are ignored until a request to that node has any other outcome.
func StartWatch(t testing.TB, nodes []*Node, target string, mayBeDown bool, judge func(Answer) error) *Watch {
	w := &Watch{t: t, quit: make(chan struct{}), asked: make(map[string]int), judged: make(map[string]int)}
	for _, n := range nodes {
		w.wg.Go(func() { w.ask(n.ID, n.HTTP, target, mayBeDown, judge) })
	}
	t.Cleanup(w.end)
	return w
}

func (w *Watch) ask(id, addr, target string, mayBeDown bool, judge func(Answer) error) {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-w.quit:
			return
		case <-tick.C:
		}
		begun := time.Now()
		a, err := Request("GET", addr, target, "")
		w.mu.Lock()
		w.asked[id]++
		w.mu.Unlock()
		if mayBeDown && errors.Is(err, syscall.ECONNREFUSED) {
			continue
		}
		mayBeDown = false
		took := time.Since(begun)
		if err == nil {
			err = judge(a)
		}
		if err == nil && took > hangs {
			err = errors.New("that is too late")
		}
		w.mu.Lock()
		w.judged[id]++
		w.slowest = max(w.slowest, took)
		if err != nil {
			w.wrong = append(w.wrong, fmt.Sprintf("%s %s %s after %v: %v",
				begun.Format("15:04:05.000000"), id, target, took.Round(time.Microsecond), err))
		}
		w.mu.Unlock()
	}
}

func (w *Watch) end() {
	w.once.Do(func() { close(w.quit) })
	w.wg.Wait()
}

// Stop stops the watch. It fails the test if a response was wrong, or if fewer than atLeast
// responses from a node were checked.
func (w *Watch) Stop(atLeast int) {
	w.t.Helper()
	w.end()
	for id, asked := range w.asked {
		if got := w.judged[id]; got < atLeast {
			w.t.Errorf("%s: only %d answers to %d questions, want at least %d to judge by", id, got, asked, atLeast)
		}
	}
	for i, s := range w.wrong {
		if i == MaxWrong {
			w.t.Errorf("and %d more wrong answers", len(w.wrong)-MaxWrong)
			break
		}
		w.t.Error(s)
	}
	w.t.Logf("answers: %v, wrong: %d, slowest: %v", w.judged, len(w.wrong), w.slowest.Round(time.Microsecond))
}

// AlwaysLists returns a check for StartWatch that requires a /lookup response with status 200 and
// exactly the producers in want.
func AlwaysLists(want ...string) func(Answer) error {
	return func(a Answer) error {
		if a.Status != http.StatusOK {
			return fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		l, err := a.Lookup()
		if err != nil {
			return err
		}
		return l.Lists(want...)
	}
}

// ListsOrNotReady is like AlwaysLists, but also accepts status 503 (not ready).
func ListsOrNotReady(want ...string) func(Answer) error {
	lists := AlwaysLists(want...)
	return func(a Answer) error {
		if a.Status == http.StatusServiceUnavailable {
			return nil
		}
		return lists(a)
	}
}
