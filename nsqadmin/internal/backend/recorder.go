package backend

import (
	"context"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/reload"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/series"
)

// recordEvery is the minimum interval between two samples of the history.
const recordEvery = time.Second

// A recorder holds what nsqadmin derives from successive Views: the time series, the leader
// history, the observed events and the health verdict. It implements HealthSource.
type recorder struct {
	history  *series.History
	leaders  series.LeaderLog
	verdicts VerdictCache
	activity *audit.Log
	silences *silences
	address  string // of this nsqadmin
	reloads  *reload.Status
}

// run adds the Views of m to the history, the leader log and the audit log until ctx ends. It
// adds daemon events only once j is loaded, so that it does not repeat recorded events.
func (rec *recorder) run(ctx context.Context, m *monitor, j *audit.JournalSync) {
	observer := audit.NewObserver(rec.activity)
	tick := time.NewTicker(recordEvery)
	defer tick.Stop()

	for {
		changed := m.Changed()
		v := m.View()
		now := time.Now()
		if !v.At.IsZero() {
			rec.history.Observe(v, now)
			if j.Loaded() {
				observer.Observe(v, now)
			}

			verdict := rec.Verdict(v)
			if j.Loaded() {
				observer.RecordProblems(verdict.findings(), v, now)
			}

			c, _ := v.Cluster()
			if started := rec.leaders.Observe(c, now); started != nil {
				observer.RecordLeader(started.Node, started.Term, now)
			}
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// Series returns up to 300 evenly spaced points of a metric for the last span, oldest first. It
// returns nil if k has no history.
func (rec *recorder) Series(k series.Key, m series.Metric, span time.Duration) []series.Point {
	return rec.history.Series(k, m, span)
}

// Latest returns the newest value of a metric; ok is false if it is not known (the first
// second of a rate, or an nsqd that restarted).
func (rec *recorder) Latest(k series.Key, m series.Metric) (value float64, ok bool) {
	return rec.history.Latest(k, m)
}

// Growth returns the rate of change of the depth over the last span, in messages/s. It is
// negative if the depth shrank. ok is false if the history is shorter than a tenth of span. It
// must be cheap, because it is called for every topic and channel of each View.
func (rec *recorder) Growth(k series.Key, span time.Duration) (perSecond float64, ok bool) {
	return rec.history.Growth(k, span)
}

// NodeRates returns the total rates of the nsqd at address. ok is false if they are unknown.
func (rec *recorder) NodeRates(address string) (f series.Rates, ok bool) {
	return rec.history.NodeRates(address)
}

// LeaderPeriods returns the leadership periods of the last span, oldest first.
func (rec *recorder) LeaderPeriods(span time.Duration) []series.LeaderPeriod {
	return rec.leaders.Within(span, time.Now())
}

// Events returns up to limit events for which keep returns true, newest first. A nil keep
// selects all events.
func (rec *recorder) Events(limit int, keep func(*audit.Event) bool) []*audit.Event {
	return rec.activity.Newest(limit, keep)
}

// ActiveSilences returns the silences, keyed by problem ID.
func (rec *recorder) ActiveSilences() map[string]health.Silence { return rec.silences.all() }

// Verdict returns the result of the health check for v.
func (rec *recorder) Verdict(v *clusterinfo.View) *Verdict {
	if rec.reloads != nil {
		rec.verdicts.checker.AdminFiles(map[string][]cluster.UnappliedFile{rec.address: rec.reloads.Unapplied()})
	}
	return rec.verdicts.Evaluate(rec, v)
}

// Activity returns the audit log.
func (rec *recorder) Activity() *audit.Log { return rec.activity }
