package api

import (
	"net/http"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/backend"
)

// An actionResponseJSON is the response to an action.
type actionResponseJSON struct {
	Message string                `json:"message"`
	Results []cluster.EventResult `json:"results,omitempty"`
}

// actionResponse converts the results of an action into an API response.
func actionResponse(outcome backend.Outcome, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	results := outcome.Results
	var failed []string
	if len(results) == 0 {
		failed = append(failed, "nothing was changed: no nsqd has the topic or channel")
	}
	for _, r := range results {
		if r.Err != nil {
			failed = append(failed, r.Kind+" "+r.Address+": "+clusterinfo.Cause(r.Err))
		}
	}
	if len(results) > 0 && len(failed) == len(results) {
		if _, unknown := backend.CountFailures(results); unknown > 0 {
			return nil, httpapi.NewError(http.StatusGatewayTimeout, "UNKNOWN_OUTCOME: "+backend.JoinWarnings(failed))
		}
		return nil, backend.UpstreamError(failed)
	}
	return actionResponseJSON{backend.WarningOf(append(failed, outcome.Caveats...)), backend.EventResults(results)}, nil
}

func (a *API) postTopics(r *http.Request) (any, error) {
	var body struct {
		Topic   string   `json:"topic"`
		Channel string   `json:"channel"`
		Nodes   []string `json:"nodes"` // nsqraft extension: also create on these nsqds
	}
	if err := readJSON(r, &body); err != nil {
		return nil, err
	}
	action := backend.Action{Name: "create_topic", Topic: body.Topic, Channel: body.Channel, Nodes: body.Nodes}
	if body.Channel != "" {
		action.Name = "create_channel"
	}
	return actionResponse(a.backend.Execute(r, action))
}

// postTopic pauses, unpauses or empties a topic or channel. As an nsqraft extension, it also
// publishes to a topic.
func (a *API) postTopic(r *http.Request) (any, error) {
	var body struct {
		Action string   `json:"action"`
		Nodes  []string `json:"nodes"` // nsqraft extension: only on these nsqds
		publishJSON
	}
	if err := readJSON(r, &body); err != nil {
		return nil, err
	}

	action := backend.Action{Topic: chi.URLParam(r, "topic"), Channel: chi.URLParam(r, "channel"), Nodes: body.Nodes}
	switch body.Action {
	case "pause", "unpause", "empty":
		action.Name = body.Action + "_topic"
		if action.Channel != "" {
			action.Name = body.Action + "_channel"
		}
	case "publish":
		if action.Channel != "" {
			return nil, backend.ErrInvalidAction
		}
		body.publishJSON.applyTo(&action)
	default:
		return nil, backend.ErrInvalidAction
	}

	return actionResponse(a.backend.Execute(r, action))
}

func (a *API) deleteTopicOrChannel(r *http.Request) (any, error) {
	action := backend.Action{Name: "delete_topic", Topic: chi.URLParam(r, "topic"), Channel: chi.URLParam(r, "channel")}
	if action.Channel != "" {
		action.Name = "delete_channel"
	}
	return actionResponse(a.backend.Execute(r, action))
}

// deleteNode tombstones a topic on an nsqd. Unlike the form, it has no confirmation that states a loss of
// messages, so the topic must be empty there.
func (a *API) deleteNode(r *http.Request) (any, error) {
	var body struct {
		Topic string `json:"topic"`
	}
	if readJSON(r, &body) != nil {
		return nil, httpapi.NewError(http.StatusBadRequest, "INVALID_BODY")
	}
	action := backend.Action{Name: "tombstone_topic_producer", Topic: body.Topic, Node: chi.URLParam(r, "node"), OnlyIfEmpty: true}
	return actionResponse(a.backend.Execute(r, action))
}

// postCluster performs transfer_leadership, remove_member or snapshot on the member named by
// "node".
func (a *API) postCluster(r *http.Request) (any, error) {
	var body struct {
		Action string `json:"action"`
		Node   string `json:"node"`
	}
	if err := readJSON(r, &body); err != nil {
		return nil, err
	}
	switch body.Action {
	case "transfer_leadership", "remove_member", "snapshot":
		return actionResponse(a.backend.Execute(r, backend.Action{Name: body.Action, Node: body.Node}))
	}
	return nil, backend.ErrInvalidAction
}

// postNode drains an nsqd.
func (a *API) postNode(r *http.Request) (any, error) {
	var body struct {
		Action string `json:"action"`
	}
	if err := readJSON(r, &body); err != nil {
		return nil, err
	}
	if body.Action != "drain" {
		return nil, backend.ErrInvalidAction
	}
	return actionResponse(a.backend.Execute(r, backend.Action{Name: "drain_nsqd", Node: chi.URLParam(r, "node")}))
}
