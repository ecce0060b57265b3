package nsqd

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/progress"
	"nsqraft/internal/wire"
	"nsqraft/nsqd/internal/replication"
)

// refusals counts refused publishes and failed authentications by reason. The zero value is ready to
// use. It is safe for concurrent use.
type refusals struct {
	consecutive atomic.Uint64 // refused publishes since the last accepted one

	mu               sync.Mutex
	publishes, auths tallies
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

// refusedPublish counts a refused publish. An invalid topic name is not recorded.
func (e *queueEnv) refusedPublish(reason, topic, client string) {
	if !wire.ValidTopic(topic) {
		topic = ""
	}
	r := &e.refusals
	if reason != progress.QueueFull { // says nothing about other queues
		r.consecutive.Add(1)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.publishes.add(e.clock(), reason, topic, client)
}

// refused returns the counts for /stats.
func (e *queueEnv) refused() *progress.Refusals {
	r := &e.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	now := e.clock()
	return &progress.Refusals{Publishes: r.publishes.read(now), Auths: r.auths.read(now), Consecutive: r.consecutive.Load()}
}

// A refusal is a publish error with its reason, one of those in package progress.
type refusal struct {
	error
	reason string
}

func (r refusal) Unwrap() error { return r.error }

// isQueueFull reports whether err is the refusal of a publish by a size limit.
func isQueueFull(err error) bool {
	marked, ok := errors.AsType[refusal](err)
	return ok && marked.reason == progress.QueueFull
}

// tooLarge marks err as the refusal of an oversized message or body.
func tooLarge(err error) error { return refusal{err, progress.TooLarge} }

// storeReason returns the reason for an error of Topic.publish or topicTable.getOrCreate.
func storeReason(err error) string {
	switch {
	case errors.Is(err, ErrClosing):
		return progress.Closing
	case errors.Is(err, errQueueFull):
		return progress.QueueFull
	case errors.Is(err, errNotCopied), errors.Is(err, replication.ErrNoReplica):
		return progress.NotReplicated
	}
	return progress.WriteFailed
}

// authReasons maps the protocol's error codes to the reasons for failed authentications.
var authReasons = map[string]string{
	"E_AUTH_FAILED":  progress.QueryFailed,
	"E_AUTH_FIRST":   progress.NoAuth,
	"E_UNAUTHORIZED": progress.Unauthorized,
}

// countAuthFailure counts a protocol error with the given code if it is a failed authentication.
func (c *client) countAuthFailure(code string) {
	if reason, ok := authReasons[code]; ok {
		env := c.srv.topics.env
		env.refusals.mu.Lock()
		defer env.refusals.mu.Unlock()
		env.refusals.auths.add(env.clock(), reason, "", c.conn.RemoteAddr().String())
	}
}

// countRefusal returns the result of a publish command unchanged, and counts it if it is an error.
func (c *client) countRefusal(response []byte, err error) ([]byte, error) {
	topic := c.target
	c.target = ""
	if err == nil {
		return response, nil
	}
	reason := progress.Invalid
	if marked, ok := errors.AsType[refusal](err); ok {
		reason = marked.reason
	} else if e, ok := errors.AsType[*wire.Error](err); ok && authReasons[e.Code] != "" {
		reason = progress.Unauthorized
	}
	c.srv.topics.env.refusedPublish(reason, topic, c.conn.RemoteAddr().String())
	return nil, err
}
