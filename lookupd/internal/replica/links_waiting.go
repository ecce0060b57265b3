package replica

import (
	"time"

	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/waiting"
)

// Waiting returns the topics for which consumers are waiting. The padded probes pass them to the other members.
func (m *Member) Waiting() *waiting.List { return m.prober.waiting }

// hasNews reports whether the link to t works, and has not carried all changes of the waiting list.
func (p *linkProber) hasNews(t *probeTarget) bool {
	return t.working.Load() && t.shared.Load() < p.waiting.Version()
}

// waitsFor returns the next changes of the waiting list for a probe of t, and the value of t.shared after that probe.
// The probe stays about as small as one with thoroughPadding.
func (p *linkProber) waitsFor(t *probeTarget) (waits []*peerpb.WaitingConsumer, shared uint64) {
	entries, shared := p.waiting.Since(t.shared.Load(), thoroughPadding)
	for _, e := range entries {
		waits = append(waits, &peerpb.WaitingConsumer{Topic: e.Topic, Pattern: e.Pattern, Channel: e.Channel, Remaining: int64(e.Remaining)})
	}
	return waits, shared
}

// recordWaits adds the result of another member's waitsFor to the waiting list.
func (p *linkProber) recordWaits(waits []*peerpb.WaitingConsumer) {
	for _, w := range waits {
		p.waiting.Add(waiting.Entry{Wait: waiting.Wait{Topic: w.Topic, Pattern: w.Pattern, Channel: w.Channel}, Remaining: time.Duration(w.Remaining)})
	}
}
