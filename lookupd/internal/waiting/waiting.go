// Package waiting remembers the topics for which consumers have recently found no nsqd.
//
// Such a consumer polls again about a minute later. An nsqd that creates the topic meanwhile retains its first
// messages for that consumer. The list is not part of the registry, because a lookup must need no quorum. Each member
// instead passes its list to the others, so an nsqd can ask any of them, and the list outlives a member.
package waiting

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/wire"
)

const (
	// lifetime is how long a Wait lasts after its last poll.
	lifetime = wire.RetentionPeriod + renewal
	// renewal is the least extension that counts as a change. It keeps the cost independent of the number of
	// consumers, and keeps two members from extending each other's Wait.
	renewal = 10 * time.Second

	// These limits bound the memory, and the time of Awaited. A Wait beyond them is replaced with the zero Wait.
	maxTopics      = 1 << 16
	maxPatterns    = 64
	maxPatternSize = 1 << 10
)

// A Wait describes the topics that a consumer polls for. The zero value stands for all topics.
type Wait struct {
	Topic string // if it is empty, the other fields apply

	Pattern string // a regular expression for the topics
	Channel string // the consumer has found a topic that has this channel
}

// An Entry is a Wait, as one member passes it to another.
type Entry struct {
	Wait
	Remaining time.Duration
}

type record struct {
	until   time.Time
	version uint64
	pattern *regexp.Regexp // nil if the Wait has a Topic
}

// A List holds the current Waits. It is safe for concurrent use.
type List struct {
	changed chan struct{}

	mu       sync.Mutex
	topics   map[Wait]record
	patterns map[Wait]record
	version  uint64 // counts the changes
	swept    time.Time
}

// NewList returns an empty List.
func NewList() *List {
	return &List{changed: make(chan struct{}, 1), topics: make(map[Wait]record), patterns: make(map[Wait]record)}
}

// Note records a poll. It ignores a Wait with an invalid name or pattern, or for an ephemeral topic or channel.
func (l *List) Note(w Wait) { l.Add(Entry{w, lifetime}) }

// Add is Note for an Entry of another member.
func (l *List) Add(e Entry) {
	if !isDurable(e.Topic) || !isDurable(e.Channel) {
		return
	}
	now := time.Now()
	r := record{until: now.Add(min(e.Remaining, lifetime))}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.sweep(now)
	w, records, limit := Wait{Topic: e.Topic}, l.topics, maxTopics
	if e.Topic == "" {
		w, records, limit = e.Wait, l.patterns, maxPatterns
	}
	if _, known := records[w]; !known && (len(records) >= limit || len(w.Pattern) > maxPatternSize) {
		w, records = Wait{}, l.patterns // needless retention is better than a consumer that misses messages
	}

	old := records[w]
	if r.until.Sub(old.until) < renewal {
		return
	}
	r.pattern = old.pattern
	if r.pattern == nil && w.Topic == "" {
		var err error
		if r.pattern, err = regexp.Compile(w.Pattern); err != nil {
			return
		}
	}
	l.version++
	r.version = l.version
	records[w] = r
	select {
	case l.changed <- struct{}{}:
	default:
	}
}

// isDurable reports whether name is empty, or a valid name that is not ephemeral.
func isDurable(name string) bool {
	return name == "" || (wire.ValidTopic(name) && !wire.Ephemeral(name))
}

// sweep removes the expired Waits, unless it has just done so. mu is held.
func (l *List) sweep(now time.Time) {
	if now.Sub(l.swept) < renewal {
		return
	}
	l.swept = now
	expired := func(_ Wait, r record) bool { return !now.Before(r.until) }
	maps.DeleteFunc(l.topics, expired)
	maps.DeleteFunc(l.patterns, expired)
}

// Awaited reports whether a consumer waits for the topic.
func (l *List) Awaited(topic *wire.TopicSettings) bool {
	now := time.Now()
	l.mu.Lock()
	named := now.Before(l.topics[Wait{Topic: topic.Name}].until)
	patterns := maps.Clone(l.patterns) // so that no lookup waits for a match
	l.mu.Unlock()

	for w, r := range patterns {
		found := slices.ContainsFunc(topic.Channels, func(c wire.ChannelSettings) bool { return c.Name == w.Channel })
		if !found && now.Before(r.until) && r.pattern.MatchString(topic.Name) {
			return true
		}
	}
	return named
}

// Changed returns a channel that receives a value after a change. The List may have only one such receiver.
func (l *List) Changed() <-chan struct{} { return l.changed }

// Version returns a number that increases with each change. It is 0 before the first one.
func (l *List) Version() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.version
}

// Since returns the oldest changes after the given version, up to about size bytes. It also returns the version at
// which the next call continues.
func (l *List) Since(version uint64, size int) (entries []Entry, next uint64) {
	type change struct {
		Entry
		version uint64
	}
	var changes []change
	now := time.Now()
	l.mu.Lock()
	next = l.version
	for _, records := range []map[Wait]record{l.topics, l.patterns} {
		if version == next {
			break
		}
		for w, r := range records {
			if r.version > version && now.Before(r.until) {
				changes = append(changes, change{Entry{w, r.until.Sub(now)}, r.version})
			}
		}
	}
	l.mu.Unlock()

	const overhead = 16 // of an encoded Entry, in bytes
	slices.SortFunc(changes, func(a, b change) int { return cmp.Compare(a.version, b.version) })
	for _, c := range changes {
		if size <= 0 {
			return entries, c.version - 1
		}
		size -= len(c.Topic) + len(c.Pattern) + len(c.Channel) + overhead
		entries = append(entries, c.Entry)
	}
	return entries, next
}
