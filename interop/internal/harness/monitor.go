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

// A Monitor repeatedly sends the same request to nsqlookupds and records every wrong response.
type Monitor struct {
	t    testing.TB
	quit chan struct{}
	once sync.Once
	wg   sync.WaitGroup

	mu       sync.Mutex
	requests map[string]int
	checked  map[string]int // requests per node, excluding permitted connection refusals
	slowest  time.Duration
	wrong    []string
}

// pollInterval is the interval between requests to one node. It is short enough to detect a gap of a
// few milliseconds, and long enough not to overload two cores.
const pollInterval = 5 * time.Millisecond

// maxLatency is the latency above which a response counts as wrong.
const maxLatency = 3 * time.Second

// MaxWrong is the maximum number of wrong responses that a failing test prints.
const MaxWrong = 10

// StartMonitor starts polling target on each of nodes. check returns an error for a wrong response. A
// failed or slow request also counts as wrong. If mayBeDown is set, refused connections to a node
// are ignored until a request to that node has any other outcome.
func StartMonitor(t testing.TB, nodes []*Node, target string, mayBeDown bool, check func(Response) error) *Monitor {
	w := &Monitor{t: t, quit: make(chan struct{}), requests: make(map[string]int), checked: make(map[string]int)}
	for _, n := range nodes {
		w.wg.Go(func() { w.poll(n.ID, n.HTTP, target, mayBeDown, check) })
	}
	t.Cleanup(w.end)
	return w
}

func (m *Monitor) poll(id, addr, target string, mayBeDown bool, check func(Response) error) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-m.quit:
			return
		case <-tick.C:
		}
		begun := time.Now()
		a, err := Request("GET", addr, target, "")
		m.mu.Lock()
		m.requests[id]++
		m.mu.Unlock()
		if mayBeDown && errors.Is(err, syscall.ECONNREFUSED) {
			continue
		}
		mayBeDown = false
		took := time.Since(begun)
		if err == nil {
			err = check(a)
		}
		if err == nil && took > maxLatency {
			err = errors.New("the response is too slow")
		}
		m.mu.Lock()
		m.checked[id]++
		m.slowest = max(m.slowest, took)
		if err != nil {
			m.wrong = append(m.wrong, fmt.Sprintf("%s %s %s after %v: %v",
				begun.Format("15:04:05.000000"), id, target, took.Round(time.Microsecond), err))
		}
		m.mu.Unlock()
	}
}

func (m *Monitor) end() {
	m.once.Do(func() { close(m.quit) })
	m.wg.Wait()
}

// Await waits until the monitor has checked count responses from each of nodes.
func (m *Monitor) Await(nodes []*Node, count int) {
	m.t.Helper()
	Eventually(m.t, ReadyTimeout, "the monitor has enough responses", func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, n := range nodes {
			if got := m.checked[n.ID]; got < count {
				return fmt.Errorf("%s: checked %d responses, want %d", n.ID, got, count)
			}
		}
		return nil
	})
}

// Stop stops the monitor. It fails the test if a response was wrong, or if fewer than atLeast
// responses from a node were checked.
func (m *Monitor) Stop(atLeast int) {
	m.t.Helper()
	m.end()
	for id, requests := range m.requests {
		if got := m.checked[id]; got < atLeast {
			m.t.Errorf("%s: checked %d responses to %d requests, want at least %d", id, got, requests, atLeast)
		}
	}
	for i, s := range m.wrong {
		if i == MaxWrong {
			m.t.Errorf("and %d more wrong responses", len(m.wrong)-MaxWrong)
			break
		}
		m.t.Error(s)
	}
	m.t.Logf("responses: %v, wrong: %d, slowest: %v", m.checked, len(m.wrong), m.slowest.Round(time.Microsecond))
}

// AlwaysLists returns a check for StartMonitor that requires a /lookup response with status 200 and
// exactly the producers in want.
func AlwaysLists(want ...string) func(Response) error {
	return func(a Response) error {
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
func ListsOrNotReady(want ...string) func(Response) error {
	lists := AlwaysLists(want...)
	return func(a Response) error {
		if a.Status == http.StatusServiceUnavailable {
			return nil
		}
		return lists(a)
	}
}
