package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/backend"
)

// maxBody limits the JSON body of a request, in bytes. A publish request contains a message,
// for which nsqd's default limit is 1 MiB.
const maxBody = 8 << 20

// Config configures an API.
type Config struct {
	BasePath string // without a trailing slash
	Graphite GraphiteConfig
	// WriteError sends the error response of a handler that does not return JSON.
	WriteError func(w http.ResponseWriter, r *http.Request, err error)
	Log        hclog.Logger
}

// An API holds the handlers of the JSON API.
type API struct {
	base     string // the base path without a trailing slash
	backend  *backend.Backend
	streams  *eventStreams
	graphite *graphite
}

// New returns the API of b. Its event streams end when stopping ends.
func New(stopping context.Context, b *backend.Backend, c Config) *API {
	return &API{
		base:     c.BasePath,
		backend:  b,
		streams:  &eventStreams{backend: b, writeError: c.WriteError, slots: make(chan struct{}, maxStreams), stopping: stopping},
		graphite: &graphite{base: c.BasePath, cfg: c.Graphite, writeError: c.WriteError, log: c.Log},
	}
}

// Routes adds all routes of the API to rt.
func (a *API) Routes(rt *httpapi.Router) {
	a.upstreamRoutes(rt)
	a.extensionRoutes(rt)
	a.graphite.routes(rt)
}

// OpenStreams returns the number of open event streams.
func (a *API) OpenStreams() int { return len(a.streams.slots) }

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
func (a *API) upstreamRoutes(rt *httpapi.Router) {
	rt.V1("GET", a.base+"/api/topics", a.listTopics)
	rt.V1("GET", a.base+"/api/topics/{topic}", a.showTopic)
	rt.V1("GET", a.base+"/api/topics/{topic}/{channel}", a.showChannel)
	rt.V1("GET", a.base+"/api/nodes", a.listNodes)
	rt.V1("GET", a.base+"/api/nodes/{node}", a.showNode)
	rt.V1("GET", a.base+"/api/counter", a.counter)

	rt.V1Body("POST", a.base+"/api/topics", a.postTopics)
	rt.V1Body("POST", a.base+"/api/topics/{topic}", a.postTopic)
	rt.V1Body("POST", a.base+"/api/topics/{topic}/{channel}", a.postTopic)
	rt.V1("DELETE", a.base+"/api/topics/{topic}", a.deleteTopicOrChannel)
	rt.V1("DELETE", a.base+"/api/topics/{topic}/{channel}", a.deleteTopicOrChannel)
	rt.V1Body("DELETE", a.base+"/api/nodes/{node}", a.deleteNode)
}

// errInvalidBody is the error for JSON with the wrong structure. The error from package json
// would expose Go type names.
var errInvalidBody = httpapi.NewError(http.StatusBadRequest, "INVALID_BODY")

var errBodyTooBig = httpapi.NewError(http.StatusRequestEntityTooLarge,
	fmt.Sprintf("BODY_TOO_BIG: the body must be at most %d bytes", maxBody))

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
