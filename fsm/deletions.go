package fsm

import (
	"encoding/binary"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"nsqraft/fsm/fsmpb"
)

// Upstream nsqadmin deletes a channel on each nsqlookupd in turn, and warns for each one that
// returns "not found". In a cluster, the first request deletes the channel on all members. The
// registry therefore remembers a deletion for deletionRetention, and reports success once for
// each of the other members.

// deletionRetention is how long a deletion is remembered. It is measured with the proposers'
// clocks, which may be skewed in either direction. nsqadmin needs only milliseconds.
const deletionRetention = 5 * time.Second

// A deletion records a recently deleted channel. It is immutable; an update replaces it.
type deletion struct {
	topic, channel string
	time           int64    // timestamp of the deleting batch, in Unix nanoseconds
	nodes          []string // sorted IDs of the members that have received ResultOK
}

// deletions is the set of remembered deletions.
type deletions struct {
	byName *btree.Map[string, *deletion] // by pairKey(topic, channel)
	byTime *btree.Set[string]            // by timeKey(time, key in byName)
}

func newDeletions() deletions {
	return deletions{new(btree.Map[string, *deletion]), new(btree.Set[string])}
}

func (d deletions) clone() deletions {
	return deletions{d.byName.Copy(), d.byTime.Copy()}
}

// pairKey joins two names into a key. Keys are unique and sort like the pairs, for any bytes
// in the names.
func pairKey(a, b string) string {
	return strings.ReplaceAll(a, "\x00", "\x00\xff") + "\x00\x01" + b
}

// timeKey returns a key that sorts like the pair (time, key).
func timeKey(time int64, key string) string {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(key)), uint64(time)^1<<63)
	return string(append(b, key...))
}

// keyTime is the inverse of timeKey.
func keyTime(k string) (int64, string) {
	return int64(binary.BigEndian.Uint64([]byte(k[:8])) ^ 1<<63), k[8:]
}

// deleteChannel removes a channel from its topic and from all holdings. For an unknown channel
// it returns ResultNotFound, unless another member deleted it recently and this member is
// asking for the first time.
func (r *Registry) deleteChannel(b *fsmpb.Batch, topic, name string) Result {
	r.expireDeletions(b.GetTime())
	if name != "" {
		r.recordDeleted(queue{topic, name})
	}
	if r.removeChannel(topic, name) {
		r.setDeletion(&deletion{topic, name, b.GetTime(), []string{b.GetWriter()}})
		return ResultOK
	}
	d, remembered := r.deletions.byName.Get(pairKey(topic, name))
	if !remembered || containsSorted(d.nodes, b.GetWriter()) {
		return ResultNotFound
	}
	updated := *d
	updated.nodes = insertSorted(d.nodes, b.GetWriter())
	r.forgetDeletion(topic, name)
	r.setDeletion(&updated)
	return ResultOK
}

// removeChannel removes a channel and its registrations, and reports whether it existed.
func (r *Registry) removeChannel(topic, name string) bool {
	t, known := r.topics.Get(topic)
	if !known {
		return false
	}
	if _, known := t.channels.Get(name); !known {
		return false
	}
	t = r.mutableTopic(topic)
	for _, producer := range t.listings.Keys() {
		l, _ := t.listings.Get(producer)
		for i, h := range l.holdings {
			if !containsSorted(h.channels, name) {
				continue
			}
			own := &r.mutableListing(t, producer).holdings[i]
			own.channels = removeSorted(own.channels, name)
			r.facts -= registrationFact(topic, name, h.session)
			r.counts.Registrations--
		}
	}
	r.dropChannel(t, name)
	if t.dormant && t.channels.Len() == 0 {
		r.dropTopic(t)
	}
	return true
}

func (r *Registry) setDeletion(d *deletion) {
	key := pairKey(d.topic, d.channel)
	r.deletions.byName.Set(key, d)
	r.deletions.byTime.Insert(timeKey(d.time, key))
	r.facts += d.fact()
}

// forgetDeletion forgets the deletion of one channel, if it is remembered.
func (r *Registry) forgetDeletion(topic, name string) {
	if r.deletions.byName.Len() == 0 {
		return
	}
	key := pairKey(topic, name)
	d, remembered := r.deletions.byName.Delete(key)
	if !remembered {
		return
	}
	r.deletions.byTime.Delete(timeKey(d.time, key))
	r.facts -= d.fact()
}

// expireDeletions discards the deletions whose timestamps are more than deletionRetention
// before or after now.
func (r *Registry) expireDeletions(now int64) {
	for _, extreme := range []func() (string, bool){r.deletions.byTime.Min, r.deletions.byTime.Max} {
		for k, ok := extreme(); ok; k, ok = extreme() {
			at, key := keyTime(k)
			if absDiff(at, now) <= uint64(deletionRetention) {
				break
			}
			d, _ := r.deletions.byName.Get(key)
			r.forgetDeletion(d.topic, d.channel)
		}
	}
}

// absDiff returns |a-b|, which may overflow an int64.
func absDiff(a, b int64) uint64 {
	if a < b {
		a, b = b, a
	}
	return uint64(a) - uint64(b)
}
