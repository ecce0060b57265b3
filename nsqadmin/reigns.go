package nsqadmin

import (
	"sync"
	"time"

	"nsqraft/internal/clusterinfo"
)

// A reign is one member's period as leader. to is zero while it is ongoing, and node is empty
// for a period without a leader.
type reign struct {
	node     string
	term     uint64
	from, to time.Time
}

// maxReigns limits the number of stored reigns. The oldest are dropped first.
const maxReigns = 1000

// leadership records the most recent observed reigns. Times at which no nsqlookupd reported the
// cluster state belong to no reign.
type leadership struct {
	mu     sync.RWMutex
	reigns []reign // oldest first; the last one may be ongoing
	seenAt time.Time
}

// observe records the leader that c reports at now. c is nil if no nsqlookupd reports the
// cluster state. It returns the reign that starts, or nil if none starts or it is the first.
func (l *leadership) observe(c *clusterinfo.Cluster, now time.Time) (begun *reign) {
	l.mu.Lock()
	defer l.mu.Unlock()
	seenAt := l.seenAt
	l.seenAt = now
	last := l.last()
	if c == nil {
		if last != nil && last.to.IsZero() {
			last.to = seenAt
		}
		return nil
	}
	if last != nil && last.node == c.Leader && last.term == c.Term {
		last.to = time.Time{} // even after a gap in the reports, because a term has one leader
		return nil
	}
	if last != nil && last.to.IsZero() && last.node == "" && c.Leader == "" {
		last.term = c.Term // failed elections belong to one period without a leader
		return nil
	}
	from := now
	if since := leaderSince(c); !since.IsZero() && since.After(seenAt) && since.Before(now) {
		from = since // more exact than the poll time; from another clock, so used only between polls
	} else if last == nil && !since.IsZero() && since.Before(now) {
		from = since // it was already the leader when nsqadmin started
	}
	if last != nil && last.to.IsZero() {
		last.to = from
		if last.node != "" && c.Leader != "" && seenAt.Before(from) {
			// The election happened between two polls. Record the longest possible gap.
			last.to = seenAt
			l.add(reign{term: c.Term, from: seenAt, to: from})
		}
	}
	l.add(reign{node: c.Leader, term: c.Term, from: from})
	if last == nil {
		return nil
	}
	return l.last()
}

func (l *leadership) last() *reign {
	if len(l.reigns) == 0 {
		return nil
	}
	return &l.reigns[len(l.reigns)-1]
}

func (l *leadership) add(r reign) {
	if len(l.reigns) == maxReigns {
		l.reigns = append(l.reigns[:0], l.reigns[1:]...)
	}
	l.reigns = append(l.reigns, r)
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

// within returns the reigns of the last span before now, oldest first.
func (l *leadership) within(span time.Duration, now time.Time) []reign {
	l.mu.RLock()
	defer l.mu.RUnlock()
	var reigns []reign
	for _, r := range l.reigns {
		if r.to.IsZero() || r.to.After(now.Add(-span)) {
			reigns = append(reigns, r)
		}
	}
	return reigns
}
