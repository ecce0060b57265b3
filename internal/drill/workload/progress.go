package workload

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/drill/history"
)

const (
	progressSpan = 5 // seconds
	maxLatencies = 1000
)

// Progress holds the workload's current statistics for display. Rates cover the last 5 s.
type Progress struct {
	LookupsPerSecond, RegistersPerSecond float64
	MessagesPerSecond                    float64 // received, in both channels

	LookupsFailed int           // in the last 5 s; includes both read modes and stopped members
	RegisterP99   time.Duration // over the last 5 s; 0 if none was acknowledged
	Sessions      int           // open sessions of simulated nsqds
}

// progress counts operations in one-second buckets.
type progress struct {
	sessions atomic.Int64

	mu      sync.Mutex
	seconds [progressSpan + 1]second // ring buffer; the current bucket is incomplete
}

type second struct {
	number                       int64 // seconds since the start of the run
	lookups, registers, messages int
	failed                       int             // lookups
	took                         []time.Duration // latencies of the first maxLatencies registrations
}

func (p *progress) see(op *history.Op) {
	if op.Outcome != history.Done {
		if op.Kind == history.Lookup {
			p.mu.Lock()
			p.at(op.Return).failed++
			p.mu.Unlock()
		}
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.at(op.Return)
	switch op.Kind {
	case history.Lookup:
		s.lookups++
	case history.Receive:
		s.messages++
	case history.Register:
		s.registers++
		if len(s.took) < maxLatencies {
			s.took = append(s.took, op.Return-op.Call)
		}
	}
}

// at returns the bucket for t, which must be recent. p.mu must be held.
func (p *progress) at(t time.Duration) *second {
	number := int64(t / time.Second)
	s := &p.seconds[number%int64(len(p.seconds))]
	if s.number != number {
		*s = second{number: number, took: s.took[:0]}
	}
	return s
}

// Progress returns the current statistics. It may be called at any time.
func (w *Workload) Progress() Progress {
	now := int64(w.rec.Now() / time.Second)
	p := &w.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	r := Progress{Sessions: int(p.sessions.Load())}
	span := float64(min(max(now, 1), progressSpan))
	var took []time.Duration
	for _, s := range p.seconds {
		if s.number >= now || s.number < now-progressSpan {
			continue
		}
		r.LookupsPerSecond += float64(s.lookups) / span
		r.RegistersPerSecond += float64(s.registers) / span
		r.MessagesPerSecond += float64(s.messages) / span
		r.LookupsFailed += s.failed
		took = append(took, s.took...)
	}
	slices.Sort(took)
	if len(took) > 0 {
		r.RegisterP99 = took[(len(took)*99-1)/100]
	}
	return r
}
