package nsqadmin

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/httpapi"
)

// maxBody limits the JSON body of a request, in bytes. A publish request contains a message,
// for which nsqd's default limit is 1 MiB.
const maxBody = 8 << 20

// api holds the handlers of the JSON API.
type api struct {
	base     string // the base path without a trailing slash
	monitor  *monitor
	recorder *recorder
	executor *executor
	messages *messageReader
	lists    *clientLists
	streams  *eventStreams
}

// upstreamRoutes adds upstream nsqadmin's API. Fields, status codes and error texts match
// upstream, with these differences:
//
//   - An unknown name yields 404 TOPIC_NOT_FOUND or CHANNEL_NOT_FOUND. A topic without
//     producers is returned with no nsqds.
//   - Responses come from the newest View. Totals keep the last statistics of a daemon that
//     does not respond, and "message" reports this. Statistics yield 502 only if none of their
//     nsqds has ever responded.
//   - If no nsqlookupd responds, the last known nsqds are returned, with a message.
//   - An action yields 502 only if it failed everywhere. It yields 504 UNKNOWN_OUTCOME if no
//     daemon confirmed it, but it may still take effect on a daemon that did not respond.
//   - In percentiles across several nsqds, "value" is the maximum. Upstream's other fields
//     keep their names and meanings.
func (h *api) upstreamRoutes(rt *httpapi.Router) {
	rt.V1("GET", h.base+"/api/topics", h.listTopics)
	rt.V1("GET", h.base+"/api/topics/{topic}", h.showTopic)
	rt.V1("GET", h.base+"/api/topics/{topic}/{channel}", h.showChannel)
	rt.V1("GET", h.base+"/api/nodes", h.listNodes)
	rt.V1("GET", h.base+"/api/nodes/{node}", h.showNode)
	rt.V1("GET", h.base+"/api/counter", h.counter)

	rt.V1Body("POST", h.base+"/api/topics", h.postTopics)
	rt.V1Body("POST", h.base+"/api/topics/{topic}", h.postTopic)
	rt.V1Body("POST", h.base+"/api/topics/{topic}/{channel}", h.postTopic)
	rt.V1("DELETE", h.base+"/api/topics/{topic}", h.deleteTopicOrChannel)
	rt.V1("DELETE", h.base+"/api/topics/{topic}/{channel}", h.deleteTopicOrChannel)
	rt.V1Body("DELETE", h.base+"/api/nodes/{node}", h.deleteNode)
}

// An actionResponseJSON is the response to an action.
type actionResponseJSON struct {
	Message string       `json:"message"`
	Results []resultJSON `json:"results,omitempty"`
}

// daemonWarnings returns a warning for each daemon that does not respond. answered reports
// whether any source of the topic and node lists responds: an nsqlookupd, or an nsqd if no
// nsqlookupds are configured.
func daemonWarnings(v *clusterinfo.View) (warnings []string, answered bool) {
	for _, l := range v.Lookupds {
		if l.State == clusterinfo.Up {
			answered = true
		} else if l.Err != nil {
			warnings = append(warnings, "nsqlookupd "+l.Address+": "+clusterinfo.Cause(l.Err))
		}
	}
	for _, n := range v.Nodes {
		if !n.Stale() {
			answered = answered || len(v.Lookupds) == 0
		} else if n.Err != nil {
			warnings = append(warnings, staleNode(n, v.At))
		}
	}
	return warnings, answered
}

// staleNode returns a warning with the error of n and the age of its statistics.
func staleNode(n *clusterinfo.Node, now time.Time) string {
	if n.StatsAt.IsZero() {
		return "nsqd " + n.Address + ": " + clusterinfo.Cause(n.Err)
	}
	age := now.Sub(n.StatsAt).Round(time.Second)
	return "nsqd " + n.Address + " (statistics are " + age.String() + " old): " + clusterinfo.Cause(n.Err)
}

// maxWarnings limits the number of warnings in one message.
const maxWarnings = 10

func joinWarnings(sentences []string) string {
	if len(sentences) > maxWarnings {
		sentences = append(sentences[:maxWarnings:maxWarnings], "...")
	}
	return strings.Join(sentences, "; ")
}

// warningOf joins warnings in upstream's message format. It returns "" if there are none.
func warningOf(sentences []string) string {
	if len(sentences) == 0 {
		return ""
	}
	return "WARNING: " + joinWarnings(sentences)
}

func upstreamError(sentences []string) error {
	return httpapi.NewError(http.StatusBadGateway, "UPSTREAM_ERROR: "+joinWarnings(sentences))
}

// actionResponse converts the results of an action into an API response.
func actionResponse(results []clusterinfo.Result, err error) (any, error) {
	if err != nil {
		return nil, err
	}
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
		if _, unknown := countFailures(results); unknown > 0 {
			return nil, httpapi.NewError(http.StatusGatewayTimeout, "UNKNOWN_OUTCOME: "+joinWarnings(failed))
		}
		return nil, upstreamError(failed)
	}
	return actionResponseJSON{warningOf(failed), resultsJSON(results)}, nil
}

// errInvalidBody is the error for JSON with the wrong structure. The error from package json
// would expose Go type names.
var errInvalidBody = httpapi.NewError(http.StatusBadRequest, "INVALID_BODY")

var errBodyTooBig = httpapi.NewError(http.StatusRequestEntityTooLarge, fmt.Sprintf("BODY_TOO_BIG: the body must be at most %d bytes", maxBody))

// readJSON decodes the body of r into v. It returns errBodyTooBig beyond maxBody bytes, and
// errInvalidBody for a value of the wrong type. For other invalid JSON, it returns status 400 with
// the text from package json, as upstream nsqadmin does.
func readJSON(r *http.Request, v any) error {
	err := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxBody)).Decode(v)
	if errors.As(err, new(*http.MaxBytesError)) {
		return errBodyTooBig
	}
	if _, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return errInvalidBody
	}
	if err != nil {
		return httpapi.NewError(http.StatusBadRequest, err.Error())
	}
	return nil
}

func (h *api) postTopics(r *http.Request) (any, error) {
	var body struct {
		Topic   string   `json:"topic"`
		Channel string   `json:"channel"`
		Nodes   []string `json:"nodes"` // nsqraft extension: also create on these nsqds
	}
	if err := readJSON(r, &body); err != nil {
		return nil, err
	}
	a := action{name: "create_topic", topic: body.Topic, channel: body.Channel, nodes: body.Nodes}
	if body.Channel != "" {
		a.name = "create_channel"
	}
	return actionResponse(h.executor.execute(r, a))
}

// postTopic pauses, unpauses or empties a topic or channel. As an nsqraft extension, it also
// publishes to a topic.
func (h *api) postTopic(r *http.Request) (any, error) {
	var body struct {
		Action string   `json:"action"`
		Nodes  []string `json:"nodes"` // nsqraft extension: only on these nsqds
		publishJSON
	}
	if err := readJSON(r, &body); err != nil {
		return nil, err
	}
	a := action{topic: chi.URLParam(r, "topic"), channel: chi.URLParam(r, "channel"), nodes: body.Nodes}
	switch body.Action {
	case "pause", "unpause", "empty":
		a.name = body.Action + "_topic"
		if a.channel != "" {
			a.name = body.Action + "_channel"
		}
	case "publish":
		if a.channel != "" {
			return nil, errInvalidAction
		}
		body.publishJSON.applyTo(&a)
	default:
		return nil, errInvalidAction
	}
	return actionResponse(h.executor.execute(r, a))
}

func (h *api) deleteTopicOrChannel(r *http.Request) (any, error) {
	a := action{name: "delete_topic", topic: chi.URLParam(r, "topic"), channel: chi.URLParam(r, "channel")}
	if a.channel != "" {
		a.name = "delete_channel"
	}
	return actionResponse(h.executor.execute(r, a))
}

// deleteNode tombstones a topic on an nsqd.
func (h *api) deleteNode(r *http.Request) (any, error) {
	var body struct {
		Topic string `json:"topic"`
	}
	if readJSON(r, &body) != nil {
		return nil, httpapi.NewError(http.StatusBadRequest, "INVALID_BODY")
	}
	return actionResponse(h.executor.execute(r, action{name: "tombstone_topic_producer", topic: body.Topic, node: chi.URLParam(r, "node")}))
}
