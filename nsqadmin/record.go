package nsqadmin

import (
	"time"

	"nsqraft/internal/clusterinfo"
)

// recordEvery is the minimum interval between two samples of the history.
const recordEvery = time.Second

// record adds new Views to the history, the leader log and the audit log until the server
// stops.
func (s *Server) record() {
	watchman := newWatchman(s.activity)
	tick := time.NewTicker(recordEvery)
	defer tick.Stop()
	for {
		changed := s.poller.Changed()
		v, now := s.poller.View(), time.Now()
		if !v.At.IsZero() {
			s.history.observe(v, now)
			if s.heard.Load() {
				watchman.observe(v, now)
			}
			verdict := s.verdicts.look(s, v)
			if s.heard.Load() {
				watchman.remember(verdict.each, v, now)
			}
			c, _ := v.Cluster()
			if begun := s.leadership.observe(c, now); begun != nil {
				watchman.leads(begun, now)
			}
		}
		select {
		case <-tick.C:
		case <-s.stopping.Done():
			return
		}
		select {
		case <-changed:
		case <-s.stopping.Done():
			return
		}
	}
}

// view returns the newest View.
func (s *Server) view() *clusterinfo.View { return s.poller.View() }

// series returns up to 300 evenly spaced points of a metric for the last span, oldest first. It
// returns nil if k has no history.
func (s *Server) series(k key, m metric, span time.Duration) []point {
	return s.history.series(k, m, span)
}

// latest returns the newest value of a metric; ok is false if it is not known (the first
// second of a rate, or an nsqd that restarted).
func (s *Server) latest(k key, m metric) (value float64, ok bool) { return s.history.latest(k, m) }

// growth returns the rate of change of the depth over the last span, in messages/s. It is
// negative if the depth shrank. ok is false if the history is shorter than a tenth of span. It
// must be cheap, because it is called for every topic and channel of each View.
func (s *Server) growth(k key, span time.Duration) (perSecond float64, ok bool) {
	return s.history.growth(k, span)
}

// nodeFlow returns the total rates of the nsqd at address. ok is false if they are unknown.
func (s *Server) nodeFlow(address string) (f flow, ok bool) { return s.history.nodeFlow(address) }

// setup returns the settings that pages need. They never change.
func (s *Server) setup() *setup { return s.settings }

// reigns returns the leadership periods of the last span, oldest first.
func (s *Server) reigns(span time.Duration) []reign { return s.leadership.within(span, time.Now()) }

// events returns up to limit events for which keep returns true, newest first. A nil keep
// selects all events.
func (s *Server) events(limit int, keep func(*event) bool) []*event {
	return s.activity.newest(limit, keep)
}
