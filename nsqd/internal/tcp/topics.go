package tcp

import (
	"errors"

	"nsqraft/internal/server/access"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/nsqd/internal/protocol"
)

// A subscription holds the parameters of a SUB.
type subscription struct{ topic, channel string }

// A topicDenial marks a protocol error as a denial by the topic permissions in --auth-file. It is
// recorded under the client's name, and does not count as a failure of this nsqd.
type topicDenial struct{ error }

func (d topicDenial) Unwrap() error { return d.error }

// checkTopic returns nil if --auth-file allows the action on topic. It does not record a denial.
func (c *client) checkTopic(action access.Action, topic string) *access.TopicDenial {
	return c.topics.Check(c.srv.security.Guard, c.info.credentials(), action, topic)
}

// permitPublish returns an error unless --auth-file allows a publish whose body has been read.
func (c *client) permitPublish(command, topic string) error {
	denial := c.checkTopic(access.Publish, topic)
	if denial == nil {
		return nil
	}

	err := c.denyTopic(denial, command, topic, "")
	if denial.TopicOnly {
		return topicRefusal{err}
	}
	return err
}

func (i *clientInfo) credentials() access.Credentials {
	return access.Credentials{Certificate: tlsconfig.Peer(i.tls)}
}

// denyTopic records a denial and returns its protocol error, which starts like an auth server's denial.
func (c *client) denyTopic(denial *access.TopicDenial, command, topic, channel string) error {
	c.srv.security.Clients.Refuse(denial.Refusal(c.conn.RemoteAddr().String()))
	return topicDenial{protocol.Errorf("E_UNAUTHORIZED", "AUTH failed for %s on %q %q: %s", command, topic, channel, denial.Reason)}
}

// authorizeSubscription returns an error unless both the auth servers and --auth-file allow a SUB. It records
// the subscription before the check, so that either the check or DisconnectDenied sees a concurrent reload.
func (c *client) authorizeSubscription(topic, channel string) error {
	c.mu.Lock()
	c.info.subscription = subscription{topic, channel}
	c.mu.Unlock()

	if err := c.authorize("SUB", topic, channel); err != nil {
		return err
	}
	if denial := c.checkTopic(access.Subscribe, topic); denial != nil {
		return c.denyTopic(denial, "SUB", topic, channel)
	}
	return nil
}

// DisconnectDenied disconnects the consumers whose subscriptions --auth-file no longer allows. It must
// be called after each reload. Publishers need no such step, because every publish is checked.
func (s *Server) DisconnectDenied() {
	for _, c := range s.clients.list() {
		c.mu.Lock()
		sub := c.info.subscription
		presented := c.info.credentials()
		c.mu.Unlock()
		if sub == (subscription{}) {
			continue
		}
		if denial := new(access.TopicChecker).Check(s.security.Guard, presented, access.Subscribe, sub.topic); denial != nil {
			c.disconnect(c.denyTopic(denial, "SUB", sub.topic, sub.channel))
		}
	}
}

// reportDenial returns the reason why a connection ends whose last read failed with err. If
// DisconnectDenied has ended the connection, it sends the denial to the client.
func (c *client) reportDenial(err error) error {
	denial, ok := errors.AsType[topicDenial](c.interrupted)
	if !ok {
		return err
	}
	c.respond(protocol.FrameError, []byte(denial.Error()))
	return denial
}
