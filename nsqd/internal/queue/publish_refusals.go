package queue

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/replication"
)

// refusals counts refused publishes and failed authentications by reason. The zero value is ready to
// use. It is safe for concurrent use.
type refusals struct {
	consecutive atomic.Uint64 // refused publishes since the last accepted one
	exclusion   func() error  // replication.Primary.Exclusion; nil without message replication

	mu               sync.Mutex
	publishes, auths tallies
	lastByRole       bool  // of the authentications that failed as progress.Unauthorized
	adviseAt         int64 // the earliest time for the next log line with progress.ReplicaRemedies
}

// tallies are keyed by the reasons in package progress.
type tallies map[string]*progress.Tally

func (ts *tallies) add(now int64, reason, topic, client string) {
	if *ts == nil {
		*ts = make(tallies)
	}
	if (*ts)[reason] == nil {
		(*ts)[reason] = new(progress.Tally)
	}
	(*ts)[reason].Add(time.Duration(now), topic, client)
}

func (ts tallies) read(now int64) map[string]progress.Refused {
	all := make(map[string]progress.Refused, len(ts))
	for reason, t := range ts {
		all[reason] = t.Read(time.Duration(now))
	}
	return all
}

// acceptedPublish ends a run of refused publishes.
func (e *queueEnv) acceptedPublish() {
	if e.refusals.consecutive.Load() != 0 { // publishers do not contend for a value that they only read
		e.refusals.consecutive.Store(0)
	}
}

// CountRefusedPublish counts a refused publish. An invalid topic name is not recorded.
// reason is one of those in package progress, and client is the publisher's address.
func (b *Broker) CountRefusedPublish(reason, topic, client string) {
	if !wire.ValidTopic(topic) {
		topic = ""
	}
	r := &b.env.refusals
	if reason != progress.QueueFull { // says nothing about other queues
		r.consecutive.Add(1)
	}
	now := b.env.clock()
	r.mu.Lock()
	r.publishes.add(now, reason, topic, client)
	advise := reason == progress.NotReplicated && now >= r.adviseAt
	if advise {
		r.adviseAt = now + int64(adviceInterval)
	}
	r.mu.Unlock()
	if !advise {
		return
	}
	advice := progress.ReplicaRemedies
	if r.exclusion != nil {
		if err := r.exclusion(); err != nil { // a further nsqd would be excluded too
			advice = err.Error()
		}
	}
	b.log.Warn("refusing publishes, because no replica has stored their messages. " + advice)
}

// adviceInterval is the shortest time between two log lines about refusals for lack of a replica.
const adviceInterval = time.Minute

// RefusedWithin reports whether a publish was refused for the reason within the last d.
func (b *Broker) RefusedWithin(reason string, d time.Duration) bool {
	refused, ok := b.env.refused().Publishes[reason]
	return ok && refused.Since < d.Seconds()
}

// CountAuthFailure counts a failed authentication. byRole states that --auth-file denied the client. For
// the other parameters, see CountRefusedPublish.
func (b *Broker) CountAuthFailure(reason, client string, byRole bool) {
	r := &b.env.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	r.auths.add(b.env.clock(), reason, "", client)
	if reason == progress.Unauthorized {
		r.lastByRole = byRole
	}
}

// refused returns the counts for /stats.
func (e *queueEnv) refused() *progress.Refusals {
	r := &e.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	now := e.clock()
	auths := r.auths.read(now)
	if denied, ok := auths[progress.Unauthorized]; ok {
		denied.ByRole = r.lastByRole
		auths[progress.Unauthorized] = denied
	}
	return &progress.Refusals{Publishes: r.publishes.read(now), Auths: auths, Consecutive: r.consecutive.Load()}
}

// A Refusal is a publish error with its reason, one of those in package progress.
type Refusal struct {
	error
	Reason string
}

// Refuse returns err as a Refusal with the given reason.
func Refuse(err error, reason string) error { return Refusal{err, reason} }

// Unwrap returns the error without its reason.
func (r Refusal) Unwrap() error { return r.error }

// TooLarge marks err as the refusal of an oversized message or body.
func TooLarge(err error) error { return Refusal{err, progress.TooLarge} }

// RefusalReason returns the reason for an error of a publish or of Broker.Topic.
func RefusalReason(err error) string {
	switch {
	case errors.Is(err, ErrClosing):
		return progress.Closing
	case errors.Is(err, ErrQueueFull), errors.Is(err, ErrExceedsLimit):
		return progress.QueueFull
	case errors.Is(err, ErrExceedsMaxAge):
		return progress.Invalid
	case errors.Is(err, ErrNotCopied), errors.Is(err, replication.ErrNoReplica):
		return progress.NotReplicated
	}
	return progress.WriteFailed
}
