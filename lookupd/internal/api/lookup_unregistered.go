package api

import (
	"net/http"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/maintenance"
)

// listUnregistered serves GET /unregistered. It does not support blocking queries.
func (s *Server) listUnregistered(r *http.Request) (any, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	q.blocking = false
	view, header, err := s.readMerged(r.Context(), &q, nil)
	if err != nil {
		return nil, err
	}
	list := cluster.Unregistered{Topics: []string{}, Channels: []cluster.UnregisteredChannel{}}
	for _, topic := range view.TopicNames() {
		if !wire.Ephemeral(topic) && !view.Topic(topic).Registered() {
			list.Topics = append(list.Topics, topic)
		}
	}
	for c := range view.UnregisteredChannels() {
		entry := cluster.UnregisteredChannel{Topic: c.Topic, Channel: c.Channel, Declared: c.Declared, Paused: c.Paused, Absent: c.Absent}
		if !c.Unused.IsZero() {
			entry.Expires = c.Unused.Add(maintenance.ChannelRetention).UTC()
		}
		list.Channels = append(list.Channels, entry)
	}
	return &httpapi.Response{Value: list, Header: header}, nil
}
