package tcp

import (
	"errors"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/queue"
)

// A topicRefusal marks a protocol error as the refusal of a publish by a policy or a topic permission. nsqd has read
// the whole command and stored none of it, so the connection can still serve other topics.
type topicRefusal struct{ error }

func (r topicRefusal) Unwrap() error { return r.error }

// violatesPolicy reports whether err, an error of package queue, is the refusal of a publish by a policy.
func violatesPolicy(err error) bool {
	return errors.Is(err, queue.ErrQueueFull) || errors.Is(err, queue.ErrExceedsLimit) || errors.Is(err, queue.ErrExceedsMaxAge)
}

// isShutdown reports whether err ends a connection because nsqd is draining or exiting.
func isShutdown(err error) bool {
	marked, ok := errors.AsType[queue.Refusal](err)
	return (ok && marked.Reason == progress.Closing) || errors.Is(err, queue.ErrClosing)
}

// authReasons maps the protocol's error codes to the reasons for failed authentications.
var authReasons = map[string]string{
	"E_AUTH_FAILED":  progress.QueryFailed,
	"E_AUTH_FIRST":   progress.NoAuth,
	"E_UNAUTHORIZED": progress.Unauthorized,
}

// A roleDenial marks a protocol error as a denial by --auth-file.
type roleDenial struct{ error }

func (d roleDenial) Unwrap() error { return d.error }

// countAuthFailure counts err, a protocol error with the given code, if it is a failed authentication.
func (c *client) countAuthFailure(code string, err error) {
	if reason, ok := authReasons[code]; ok && !errors.As(err, new(topicDenial)) {
		c.srv.queues.CountAuthFailure(reason, c.conn.RemoteAddr().String(), errors.As(err, new(roleDenial)))
	}
}

// countRefusal returns the result of a publish command unchanged, and counts it if it is an error.
func (c *client) countRefusal(response []byte, err error) ([]byte, error) {
	topic := c.target
	c.target = ""
	if err == nil {
		return response, nil
	}
	if errors.As(err, new(topicDenial)) {
		return nil, err
	}
	if c.interrupted != nil { // nsqd has stopped reading, so the publish is not at fault
		return nil, err
	}

	reason := progress.Invalid
	if marked, ok := errors.AsType[queue.Refusal](err); ok {
		reason = marked.Reason
	} else if e, ok := errors.AsType[*wire.Error](err); ok && authReasons[e.Code] != "" {
		reason = progress.Unauthorized
	}
	c.srv.queues.CountRefusedPublish(reason, topic, c.conn.RemoteAddr().String())
	return nil, err
}
