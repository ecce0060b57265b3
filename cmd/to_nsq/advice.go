package main

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/nsqio/go-nsq"
)

// adviceRecords is the number of records after which nsqd is asked again, because an ephemeral channel
// can appear during a load. With one further batch, it is half of the default --mem-queue-size.
const adviceRecords = 4000

// errUnbatched refuses a batch for an nsqd that does not advise batches.
var errUnbatched = errors.New("the nsqd does not advise batches")

// An advice is nsqd's answer to whether the topic should be loaded in batches. It belongs to one session,
// because a load balancer can lead the next session to another nsqd. The zero value has expired.
type advice struct {
	session *session
	batches bool
	final   bool // the nsqd gave no answer, and is not asked again
	records int  // published since the answer
}

// checkAdvice returns errUnbatched unless the nsqd of s advises batches.
func (c *connection) checkAdvice(s *session) error {
	if c.identifiesOnce {
		return errUnbatched
	}

	if a := c.advice; a.session != s || (!a.final && a.records >= adviceRecords) {
		batches, err := c.askAdvice(s)
		if _, refused := errors.AsType[nsq.ErrProtocol](err); refused {
			c.identifiesOnce = true
			c.disconnect()
			return errUnbatched
		}
		if err != nil {
			return fmt.Errorf("IDENTIFY: %v", err) // mayBeStored must not see the cause: nothing was published
		}
		c.advice = advice{session: s, batches: batches != nil && *batches, final: batches == nil}
	}

	if !c.advice.batches {
		return errUnbatched
	}
	return nil
}

// askAdvice returns batch_publishes of the IDENTIFY response, or nil if the response lacks that key.
//
// It sends a further IDENTIFY, because nsqd answers only after TLS and AUTH. That command keeps the
// negotiated settings of a publisher, but replaces its names.
func (c *connection) askAdvice(s *session) (*bool, error) {
	identify, err := nsq.Identify(map[string]any{
		"client_id":           c.config.ClientID,
		"hostname":            c.config.Hostname,
		"user_agent":          c.config.UserAgent,
		"feature_negotiation": true,
		"publish_topic":       c.topic,
	})
	if err != nil {
		return nil, err
	}
	data, err := s.do(identify)
	if err != nil {
		return nil, err
	}

	var answer struct {
		Batches *bool `json:"batch_publishes"`
	}
	json.Unmarshal(data, &answer) // a server without feature negotiation responds with OK
	return answer.Batches, nil
}
