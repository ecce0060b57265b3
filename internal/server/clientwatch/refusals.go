package clientwatch

import (
	"cmp"
	"slices"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/wire"
)

const (
	// maxVerified and maxUnverified limit the recorded pairs of name and reason.
	maxVerified   = 1000
	maxUnverified = 16
	// manyAttempts are more than a person's mistake.
	manyAttempts = 3
)

// A Refusal is one refused connection or request. See cluster.RefusedClient for the fields.
type Refusal struct {
	Name     string
	Verified bool
	Reason   cluster.RefusalReason
	Topic    string
	Address  string
}

type refusalKey struct {
	name   string
	reason cluster.RefusalReason
}

// refusals are the attempts of one name that failed for one reason.
type refusals struct {
	activity
	latest Refusal
}

func (r *refusals) ongoing(now time.Time) bool { return r.count >= manyAttempts && r.active(now) }

type refusalTable map[refusalKey]*refusals

// Refuse records a refusal. It omits an invalid topic name.
func (r *Recorder) Refuse(refusal Refusal) {
	if r == nil {
		return
	}
	if !wire.ValidTopic(refusal.Topic) {
		refusal.Topic = ""
	}
	refusal.Name, refusal.Topic = printable(refusal.Name), printable(refusal.Topic)

	r.mu.Lock()
	defer r.mu.Unlock()
	r.totals[refusal.Reason]++
	if refusal.Verified {
		r.verified.add(refusal, maxVerified)
	} else {
		r.unverified.add(refusal, maxUnverified)
	}
}

// add records refusal. A table with limit entries first loses its oldest, preferably one that is not ongoing.
func (t refusalTable) add(refusal Refusal, limit int) {
	now := time.Now()
	key := refusalKey{refusal.Name, refusal.Reason}
	if t[key] == nil {
		if len(t) >= limit {
			evict(t, func(a, b *refusals) bool {
				if a.ongoing(now) != b.ongoing(now) {
					return b.ongoing(now)
				}
				return a.last.Before(b.last)
			})
		}
		t[key] = new(refusals)
	}
	t[key].add(now)
	t[key].latest = refusal
}

func (r *Recorder) reportRefusals() (all []cluster.RefusedClient) {
	r.mu.Lock()
	now := time.Now()
	for _, table := range []refusalTable{r.verified, r.unverified} {
		for key, e := range table {
			if now.Sub(e.last) >= retention {
				delete(table, key)
				continue
			}
			all = append(all, cluster.RefusedClient{
				Name: key.name, Verified: e.latest.Verified, Reason: key.reason, Ongoing: e.ongoing(now),
				Count: e.count, SinceFirst: progress.Seconds(now.Sub(e.first)), SinceLast: progress.Seconds(now.Sub(e.last)),
				Address: e.latest.Address, Topic: e.latest.Topic,
			})
		}
	}
	r.mu.Unlock()

	slices.SortStableFunc(all, func(a, b cluster.RefusedClient) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Reason, b.Reason))
	})
	return all
}
