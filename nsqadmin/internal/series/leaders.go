package series

import (
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

// A LeaderPeriod is one member's period as leader. To is zero while it is ongoing, and Node is
// empty for a period without a leader.
type LeaderPeriod struct {
	Node     string
	Term     uint64
	From, To time.Time
}

// maxLeaderPeriods limits the number of stored periods. The oldest are dropped first.
const maxLeaderPeriods = 1000

// A LeaderLog records the most recent leader periods. The zero value is ready to use. Times at
// which no nsqlookupd reported the cluster state belong to no period.
type LeaderLog struct {
	mu      sync.RWMutex
	periods []LeaderPeriod // oldest first; the last one may be ongoing
	seenAt  time.Time
}

// Observe records the leader that c reports at now. c is nil if no nsqlookupd reports the
// cluster state. It returns the period that starts, or nil if none starts or it is the first.
func (l *LeaderLog) Observe(c *clusterinfo.Cluster, now time.Time) (started *LeaderPeriod) {
	l.mu.Lock()
	defer l.mu.Unlock()

	seenAt := l.seenAt
	l.seenAt = now
	last := l.last()
	if c == nil {
		if last != nil && last.To.IsZero() {
			last.To = seenAt
		}
		return nil
	}

	if last != nil && last.Node == c.Leader && last.Term == c.Term {
		last.To = time.Time{} // even after a gap in the reports, because a term has one leader
		return nil
	}
	if last != nil && last.To.IsZero() && last.Node == "" && c.Leader == "" {
		last.Term = c.Term // failed elections belong to one period without a leader
		return nil
	}

	from := now
	if since := leaderSince(c); !since.IsZero() && since.After(seenAt) && since.Before(now) {
		from = since // more exact than the poll time; from another clock, so used only between polls
	} else if last == nil && !since.IsZero() && since.Before(now) {
		from = since // it was already the leader when nsqadmin started
	}

	if last != nil && last.To.IsZero() {
		last.To = from
		if last.Node != "" && c.Leader != "" && seenAt.Before(from) {
			// The election happened between two polls. Record the longest possible gap.
			last.To = seenAt
			l.add(LeaderPeriod{Term: c.Term, From: seenAt, To: from})
		}
	}

	l.add(LeaderPeriod{Node: c.Leader, Term: c.Term, From: from})
	if last == nil {
		return nil
	}
	return l.last()
}

func (l *LeaderLog) last() *LeaderPeriod {
	if len(l.periods) == 0 {
		return nil
	}
	return &l.periods[len(l.periods)-1]
}

func (l *LeaderLog) add(r LeaderPeriod) {
	if len(l.periods) == maxLeaderPeriods {
		l.periods = append(l.periods[:0], l.periods[1:]...)
	}
	l.periods = append(l.periods, r)
}

// leaderSince returns when the leader of c became leader, or the zero time if it is not
// reported.
func leaderSince(c *clusterinfo.Cluster) time.Time {
	for _, m := range c.Members {
		if m.ID == c.Leader && c.Leader != "" && m.LeaderSinceMS > 0 {
			return time.UnixMilli(m.LeaderSinceMS)
		}
	}
	return time.Time{}
}

// Within returns the periods of the last span before now, oldest first.
func (l *LeaderLog) Within(span time.Duration, now time.Time) []LeaderPeriod {
	l.mu.RLock()
	defer l.mu.RUnlock()
	var periods []LeaderPeriod
	for _, r := range l.periods {
		if r.To.IsZero() || r.To.After(now.Add(-span)) {
			periods = append(periods, r)
		}
	}
	return periods
}
