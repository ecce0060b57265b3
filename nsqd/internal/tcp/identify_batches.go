package tcp

import (
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
	"nsqraft/nsqd/internal/options"
)

// batchAdvice returns the value of batch_publishes in the response to an IDENTIFY that names topic.
// It returns nil if this nsqd never advises batches, so that the client need not ask again.
//
// IDENTIFY requires no credentials, but the advice reveals whether a topic has an ephemeral channel.
// It is therefore also nil for a client that may not publish to the topic.
func (c *client) batchAdvice(topic string) *bool {
	if !options.WritesPublishes(c.srv.opts) || !wire.ValidTopic(topic) || !c.mayPublish(topic) {
		return nil
	}
	return new(c.srv.queues.AdvisesBatches(topic))
}

// mayPublish reports whether the client is authorized to publish to topic. It records no denial.
func (c *client) mayPublish(topic string) bool {
	if c.srv.opts.TLSRequired != options.TLSOptional && c.info.tls == nil {
		return false
	}
	return c.authorize("PUB", topic, "") == nil &&
		c.topics.Check(c.srv.security.Guard, c.info.credentials(), access.Publish, topic) == nil
}
