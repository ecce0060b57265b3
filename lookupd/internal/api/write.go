package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/replica"
)

const (
	// minMutationTimeout limits a write over HTTP. Unlike upstream nsqds, HTTP clients do not
	// disconnect after 1 s, so it can be long enough to cover an election.
	minMutationTimeout = 3 * time.Second

	// maxNode is the maximum length of a tombstone's node: a broadcast address and a port.
	maxNode = presence.MaxField + len(":65535")
)

// withTopic returns a handler that validates the topic parameter and calls change. Upstream NSQ
// does not validate the name, and deletes every topic for "*".
func withTopic(change func(r *http.Request, params url.Values, topic string) error) httpapi.Handler {
	return func(r *http.Request) (any, error) {
		params, err := httpapi.Query(r)
		if err != nil {
			return nil, err
		}
		topic, err := topicArg(params)
		if err != nil {
			return nil, err
		}
		return nil, change(r, params, topic)
	}
}

// withChannel returns a handler that validates the topic and channel parameters and calls change.
func withChannel(change func(r *http.Request, topic, channel string) error) httpapi.Handler {
	return withTopic(func(r *http.Request, params url.Values, topic string) error {
		channel, err := channelArg(params)
		if err != nil {
			return err
		}
		return change(r, topic, channel)
	})
}

func (s *Server) createTopic(r *http.Request, _ url.Values, topic string) error {
	if err := s.commitFenced(r, fsm.CreateTopic(topic)); err != nil {
		return err
	}
	s.logger.Info(fmt.Sprintf("DB: adding topic(%s)", topic))
	return nil
}

func (s *Server) deleteTopic(r *http.Request, _ url.Values, topic string) error {
	if _, err := s.commit(r, fsm.DeleteTopic(topic)); err != nil {
		return err
	}
	s.logger.Info(fmt.Sprintf("DB: removing topic(%s)", topic))
	return nil
}

func (s *Server) tombstoneTopic(r *http.Request, params url.Values, topic string) error {
	if !params.Has("node") {
		return errMissingNode
	}
	node := params.Get("node")
	if len(node) > maxNode || !utf8.ValidString(node) || strings.ContainsFunc(node, unicode.IsControl) {
		return errInvalidNode
	}
	if _, err := s.commit(r, fsm.SetTombstone(topic, node)); err != nil {
		return err
	}
	s.logger.Info(fmt.Sprintf("DB: setting tombstone for producer@%s of topic(%s)", node, topic))
	return nil
}

func (s *Server) createChannel(r *http.Request, topic, channel string) error {
	if err := s.commitFenced(r, fsm.CreateChannel(topic, channel)); err != nil {
		return err
	}
	s.logger.Info(fmt.Sprintf("DB: adding channel(%s) in topic(%s)", channel, topic))
	return nil
}

func (s *Server) deleteChannel(r *http.Request, topic, channel string) error {
	result, err := s.commit(r, fsm.DeleteChannel(topic, channel))
	if err != nil {
		return err
	}
	if result == fsm.ResultNotFound {
		return errChannelNotFound
	}
	s.logger.Info(fmt.Sprintf("DB: removing channel(%s) from topic(%s)", channel, topic))
	return nil
}

// commitFenced commits m, which creates a name. If the request times out, a late commit of m does not
// undo a deletion. A deletion that rejects m before the response is not later than the request, so m is
// then repeated with a current fence.
func (s *Server) commitFenced(r *http.Request, m *fsmpb.Mutation) error {
	ctx, cancel := context.WithTimeout(r.Context(), s.mutationTimeout)
	defer cancel()
	for view := s.reg.View(); ; {
		result, err := s.commit(r.WithContext(ctx), fsm.Fenced(proto.CloneOf(m), view.Fence()))
		if err != nil || result != fsm.ResultStale {
			return err
		}
		if view, err = s.reg.Consistent(ctx); err != nil {
			return errNoLeader
		}
	}
}

var errOlderMember = &httpapi.Error{
	Status: http.StatusServiceUnavailable,
	Text:   "OLDER_MEMBER: not all members have confirmed support for this operation; retry, or upgrade the older members",
	Header: retrySoon,
}

// commit returns the result of m once it is committed. After an error, m overrides no later change.
func (s *Server) commit(r *http.Request, m *fsmpb.Mutation) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(r.Context(), s.mutationTimeout)
	defer cancel()
	result, err := s.reg.SubmitFenced(ctx, m).Wait()
	switch {
	case errors.Is(err, replica.ErrOlderMember):
		return 0, errOlderMember
	case errors.Is(err, replica.ErrUnavailable):
		return 0, errNoLeader
	case errors.Is(err, replica.ErrUnknown):
		return 0, errUnknownOutcome
	}
	return result, err
}

// topicArg returns the validated topic parameter.
func topicArg(params url.Values) (string, error) {
	if !params.Has("topic") {
		return "", errMissingTopic
	}
	topic := params.Get("topic")
	if !wire.ValidTopic(topic) {
		return "", errInvalidTopic
	}
	return topic, nil
}

// channelArg returns the validated channel parameter.
func channelArg(params url.Values) (string, error) {
	if !params.Has("channel") {
		return "", errMissingChannel
	}
	channel := params.Get("channel")
	if !wire.ValidChannel(channel) {
		return "", errInvalidChannel
	}
	return channel, nil
}
