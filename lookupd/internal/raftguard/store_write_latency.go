package raftguard

import (
	"slices"
	"sync"
	"time"
)

// appendLatencyTTL is how long a measurement of StoreLogs stays valid.
const appendLatencyTTL = 5 * time.Second

// appendLatencies holds the durations of the last two StoreLogs calls. One sample is not enough,
// because the disk may have been briefly busy.
type appendLatencies struct {
	mu      sync.Mutex
	samples [2]time.Duration // newest first; 0: no sample yet
	end     time.Time        // end of the newest
}

func (l *appendLatencies) record(began, end time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.samples = [2]time.Duration{max(end.Sub(began), 1), l.samples[0]}
	l.end = end
}

func (l *appendLatencies) bounds(now time.Time) (least, most time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	least, most = slices.Min(l.samples[:]), slices.Max(l.samples[:])
	if least == 0 || now.Sub(l.end) > appendLatencyTTL {
		return 0, 0
	}
	return least, most
}

// Took returns the shorter and the longer duration of the last two StoreLogs calls. It returns 0,
// 0 if there were fewer than two, or if the last is older than appendLatencyTTL.
func (s *Store) Took() (least, most time.Duration) { return s.appends.bounds(time.Now()) }

// WriteLatency describes the latest successful writes of entries or stable values: the shorter
// of the last two, the last one, and when it ended.
func (s *Store) WriteLatency() (sustained, last time.Duration, at time.Time) {
	writes := s.writeTimes()
	return writes.sustained(), writes.last, writes.end
}

func (s *Store) writeTimes() latencySamples {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writes
}

// timedWrite is write, and records the duration for WriteLatency.
func (s *Store) timedWrite(step string, critical bool, do func() error) error {
	began := time.Now()
	if err := s.write(step, critical, do); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes.record(began, time.Now())
	return nil
}

// latencyProbes is the number of writes in MeasureWrite. The fastest counts, because the others may
// have waited for unrelated I/O.
const latencyProbes = 3

// MeasureWrite returns the latency of one disk write, measured by rewriting the current term. It
// must be called before Raft starts.
func (s *Store) MeasureWrite() (least time.Duration, err error) {
	key := []byte(currentTermKey)
	term, err := s.GetUint64(key)
	if err != nil && err.Error() != errNotFound.Error() {
		return 0, err
	}
	for i := range latencyProbes {
		began := time.Now()
		if err := s.SetUint64(key, term); err != nil {
			return 0, err
		}
		if took := time.Since(began); i == 0 || took < least {
			least = took
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes.last, s.writes.previous = least, least
	return least, nil
}
