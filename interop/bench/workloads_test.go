package main

import (
	"encoding/binary"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"
)

func TestWorkloadTableComparesEachConfiguration(t *testing.T) {
	timeouts, disk := metric{figure: incidents("timeouts")}, metric{figure: cost("disk", size)}
	var rows []row
	add := func(column string, r row) {
		r.Column = column
		rows = append(rows, r)
	}
	add("a", timeouts.row(rates{0, 0, 3}, rates{0, 0, 0}))
	add("a", disk.row(rates{8192}, rates{4096}))
	add("b", timeouts.row(rates{0}, rates{0}))
	add("b", disk.row(rates{2 << 20, 4 << 20}, rates{1 << 20, 1 << 20}))
	const want = `| nsqraft / upstream (ratio) | a | b |
|---|---|---|
| Timeouts | 3 / 0 (**Worse**) | 0 / 0 |
| Disk | 0.0 MiB / 0.0 MiB | 4.0 MiB / 1.0 MiB (**Worse**: 4.00) |
`
	got := workloadTable(rows)
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestWorkerCountsEachJobOfItsRunOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		app := newApplication(jobs, "", nil)
		app.recording.Store(true)
		w := &worker{app: app, seen: make(map[nsq.MessageID]bool)}
		deliver := func(id byte, published time.Time) {
			body := make([]byte, jobs.size)
			binary.BigEndian.PutUint64(body, uint64(published.UnixNano()))
			w.HandleMessage(nsq.NewMessage(nsq.MessageID{id}, body))
		}
		begun := time.Now()
		deliver(1, begun)
		deliver(1, begun)
		deliver(2, begun.Add(-time.Hour))
		w.HandleMessage(nsq.NewMessage(nsq.MessageID{3}, []byte("foreign")))
		deliver(4, begun)
		if app.handled.Load() != 2 || len(w.latencies) != 2 || w.latencies[1] != 2*jobs.handling {
			t.Errorf("handled %d with latencies %v; want 2, the second after %v", app.handled.Load(), w.latencies, 2*jobs.handling)
		}
	})
}

func TestPublishersOpenOneConnectionOnlyIfTheyShareIt(t *testing.T) {
	for shared, want := range map[bool]int64{true: 1, false: int64(services.publishers)} {
		app := newApplication(services, "", nil)
		app.shared = shared
		var opened, closed atomic.Int64
		app.connect = func(int) (sender, error) {
			opened.Add(1)
			return sender{send: func(string, [][]byte) error { return nil }, close: func() { closed.Add(1) }}, nil
		}

		err := app.eachPublisher(func(_ int, publish func(int) error) error { return publish(0) })
		if err != nil || opened.Load() != want || closed.Load() != want || app.published.Load() != int64(services.publishers) {
			t.Errorf("shared=%t: %v, %d publishes, %d connections opened and %d closed; want %d", shared, err, app.published.Load(), opened.Load(), closed.Load(), want)
		}
	}
}

func TestRowsSelectGroups(t *testing.T) {
	for _, tt := range []struct {
		options
		want int
	}{
		{options{}, 6},
		{options{rows: "production"}, 4},
		{options{rows: "production/shared,jobs"}, 2},
		{options{rows: "prod"}, 0},
		{options{rows: "all"}, len(groups)},
		{options{recheck: true}, len(groups)},
		{options{recheck: true, rows: "jobs"}, 1},
		{options{rows: "unknown"}, 0},
	} {
		got, err := tt.chosenGroups()
		if len(got) != tt.want || (err != nil) != (tt.want == 0) {
			t.Errorf("-rows=%s -recheck=%t: %d groups, error %v; want %d", tt.rows, tt.recheck, len(got), err, tt.want)
		}
	}
}
