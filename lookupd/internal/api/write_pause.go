package api

import (
	"fmt"
	"net/http"
	"net/url"

	"nsqraft/fsm"
	"nsqraft/internal/server/httpapi"
)

// The registry records pauses, and nsqds that subscribe to it apply them. Upstream and older
// nsqds do not subscribe, so nsqctl and nsqadmin also pause each nsqd directly.

var errTopicNotFound = httpapi.NewError(http.StatusNotFound, "TOPIC_NOT_FOUND")

func (s *Server) pauseTopic(paused bool) func(*http.Request, url.Values, string) error {
	return func(r *http.Request, _ url.Values, topic string) error {
		return s.setPaused(r, topic, "", paused, errTopicNotFound)
	}
}

func (s *Server) pauseChannel(paused bool) func(r *http.Request, topic, channel string) error {
	return func(r *http.Request, topic, channel string) error {
		return s.setPaused(r, topic, channel, paused, errChannelNotFound)
	}
}

func (s *Server) setPaused(r *http.Request, topic, channel string, paused bool, notFound error) error {
	result, err := s.commit(r, fsm.SetPaused(topic, channel, paused))
	if err != nil {
		return err
	}
	if result == fsm.ResultNotFound {
		return notFound
	}
	s.logger.Info(fmt.Sprintf("DB: topic(%s) channel(%s) paused: %v", topic, channel, paused))
	return nil
}
