package clientwatch

import "time"

const (
	// minQuiet is how long a client counts as active after an attempt. It covers two scrapes by Prometheus.
	minQuiet = 30 * time.Second
	// maxQuiet is the longest pause within a series of attempts. Consumers of go-nsq and pynsq retry every minute.
	maxQuiet = 90 * time.Second
)

// An activity is a series of attempts by one client. The client counts as active until it has missed two
// attempts at its own pace. A repair thus shows soon, and the report of a slow client does not flap.
type activity struct {
	count              uint64
	first, last, until time.Time
}

func (a *activity) add(now time.Time) {
	if a.count == 0 || now.Sub(a.last) >= maxQuiet {
		*a = activity{first: now, last: now}
	}
	if until := now.Add(min(minQuiet+2*now.Sub(a.last), maxQuiet)); until.After(a.until) {
		a.until = until
	}
	a.count++
	a.last = now
}

func (a *activity) active(now time.Time) bool { return now.Before(a.until) }

// evict removes the entry of table that precedes all others according to before.
func evict[K comparable, V refusals | certificate](table map[K]*V, before func(a, b *V) bool) {
	var firstKey K
	var first *V
	for key, entry := range table {
		if first == nil || before(entry, first) {
			firstKey, first = key, entry
		}
	}
	delete(table, firstKey)
}
