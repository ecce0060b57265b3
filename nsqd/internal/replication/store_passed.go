package replication

import (
	"maps"
	"slices"
)

// A topic finishes a message when it passes the message to its channels, before the primary has synced them. That
// finish must not become durable in a copy before the channels' record. After a power failure on both sides and a
// failover, the primary would otherwise drop the last copy of the message from its topic (Link.applyFinishes).
//
// A segment is read only up to its first damaged entry, which orders its own entries. A power failure can keep a later
// segment and lose the end of an earlier one, however. A topic's finish therefore goes to a segment only once the
// earlier ones are synced. It applies to the ledger at once, so that neither a publish nor a failover waits for a sync.

func finishesTopic(r record) bool {
	return r.kind == recordFinish && slices.ContainsFunc(r.queues, isTopic)
}

// splitPassed returns the topics' finishes among a primary's records, and the records that may be appended now with
// their encoding. encoded is the encoding of all records. The caller passes the finishes to notePassed once the
// append has succeeded.
func (s *store) splitPassed(records []record, encoded []byte) (passed, now []record, nowEncoded []byte) {
	for _, r := range records {
		if finishesTopic(r) {
			passed = append(passed, r)
		}
	}

	fitsOpenSegment := s.file != nil && int64(len(encoded)) <= s.segmentSize
	earlierSynced := s.nextAtSync == s.next
	if len(passed) == 0 || (fitsOpenSegment && earlierSynced) {
		return passed, records, encoded
	}
	now = slices.DeleteFunc(slices.Clone(records), finishesTopic)
	return passed, now, encodeRecords(now)
}

// notePassed applies the finishes from splitPassed, and keeps them for writePassed.
func (s *store) notePassed(passed []record) {
	for _, r := range passed {
		s.ledger.apply(r)
		s.passed.apply(r)
		s.finishes = true
	}
}

// writePassed follows a successful sync, and appends the finishes that have waited for it. covered and next are
// s.passed and s.next as of the start of that sync.
func (s *store) writePassed(covered ledger, next int) {
	s.nextAtSync = max(s.nextAtSync, next)
	encoded := covered.appendTo(nil, recordFinish)
	for topic, a := range covered {
		waiting := s.passed.account(topic)
		waiting.finished = *waiting.finished.Without(&a.finished) // covered may be s.passed itself
	}
	maps.DeleteFunc(s.passed, func(_ string, a *account) bool { return a.finished.Empty() })
	s.appendEntry(encoded, nil) // a failure causes at most duplicates, and the next checkpoint has these finishes
}

// withoutPassed returns the ledger without the finishes that wait for a sync. The result must not be changed.
func (s *store) withoutPassed() ledger {
	l := maps.Clone(s.ledger)
	for topic, passed := range s.passed {
		if a := l[topic]; a != nil {
			l[topic] = &account{finished: *a.finished.Without(&passed.finished), deliveries: a.deliveries, flags: a.flags}
		}
	}
	return l
}
